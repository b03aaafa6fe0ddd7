package message

// emptyEnvelope is the ENVELOPE of a mail without a header.
const emptyEnvelope = "(NIL NIL NIL NIL NIL NIL NIL NIL NIL NIL)"

// envelope returns the header as an ENVELOPE (RFC 9051 §7.5.2).
func (h *header) envelope() []byte {
	if len(h.fields) == 0 {
		return []byte(emptyEnvelope)
	}
	dst := make([]byte, 0, 128+2*len(h.buf))
	dst = append(dst, '(')
	dst = h.appendField(dst, fieldDate)
	dst = append(dst, ' ')
	dst = h.appendField(dst, fieldSubject)
	dst = append(dst, ' ')
	start := len(dst)
	dst = appendAddresses(dst, h.value(fieldFrom))
	from := dst[start:]
	for _, f := range []field{fieldSender, fieldReplyTo} {
		dst = append(dst, ' ')
		start = len(dst)
		dst = appendAddresses(dst, h.value(f))
		if string(dst[start:]) == "NIL" {
			dst = append(dst[:start], from...)
		}
	}
	for _, f := range []field{fieldTo, fieldCc, fieldBcc} {
		dst = append(dst, ' ')
		var values [][]byte
		for _, s := range h.fields {
			if s.field == f {
				values = append(values, h.buf[s.start:s.end])
			}
		}
		dst = appendAddresses(dst, values...)
	}
	dst = append(dst, ' ')
	dst = h.appendField(dst, fieldInReplyTo)
	dst = append(dst, ' ')
	dst = h.appendField(dst, fieldMessageID)
	return append(dst, ')')
}

// appendField appends a field's value: NIL if the field is missing, "" if it is empty (RFC 9051
// §7.5.2).
func (h *header) appendField(dst []byte, f field) []byte {
	if !h.has(f) {
		return append(dst, "NIL"...)
	}
	return appendString(dst, h.value(f))
}
