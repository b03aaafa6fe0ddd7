package message

import "strings"

const (
	maxParams    = 100 // in one field
	maxLanguages = 32
	maxToken     = 127 // octets (RFC 6838 §4.2)
	paramCost    = 40  // octets charged to Limits.Total for a Param, besides its text
)

// content sets the fields of part from the Content-* fields, and returns the boundary of a
// multipart.
func (h *header) content(part *Part, inDigest bool) (boundary []byte) {
	value := h.value(fieldContentType)
	s := scanner{b: value}
	typ := s.token()
	var subtype []byte
	if s.skip('/') {
		subtype = s.token()
	}
	switch {
	case len(typ) > 0 && len(subtype) > 0 && len(typ) <= maxToken && len(subtype) <= maxToken:
		part.Type, part.Subtype = lowerToken(typ), lowerToken(subtype)
		part.Params = s.params()
	case !h.has(fieldContentType) && inDigest:
		part.Type, part.Subtype = "message", "rfc822"
	default:
		part.Type, part.Subtype = "text", "plain"
		part.Params = s.params() // the charset may be right even if the type is wrong
		if part.Params == nil {
			part.Params = defaultParams()
		}
	}

	s = scanner{b: h.value(fieldContentEncoding)}
	part.Encoding = "7bit"
	if token := s.token(); len(token) > 0 {
		part.Encoding = lowerToken(token[:min(len(token), maxToken)])
	}

	if h.has(fieldContentDisposition) {
		s = scanner{b: h.value(fieldContentDisposition)}
		token := s.token()
		part.Disposition = lowerToken(token[:min(len(token), maxToken)])
		part.DispositionParams = s.params()
		if part.Disposition == "" && part.DispositionParams != nil {
			part.Disposition = "attachment" // RFC 2183 §2.8: treat unknown dispositions as attachment
		}
	}

	s = scanner{b: h.value(fieldContentLanguage)}
	for len(part.Language) < maxLanguages {
		token := s.token()
		if len(token) > 0 {
			part.Language = append(part.Language, string(token))
		}
		if !s.skip(',') {
			break
		}
	}

	part.ID = string(h.value(fieldContentID))
	part.Description = string(h.value(fieldContentDescription))
	part.Location = string(h.value(fieldContentLocation))
	part.MD5 = string(h.value(fieldContentMD5))

	if part.IsMultipart() {
		boundary = []byte(part.Param("boundary"))
	}
	return boundary
}

// A scanner reads structured MIME fields (RFC 2045 §5.1) and skips syntax errors.
type scanner struct {
	b []byte // not yet read
}

// space skips white space and comments.
func (s *scanner) space() {
	for len(s.b) > 0 {
		switch s.b[0] {
		case ' ', '\t':
			s.b = s.b[1:]
		case '(':
			_, s.b = comment(s.b, nil)
		default:
			return
		}
	}
}

// skip skips white space and then c. It reports whether c was there.
func (s *scanner) skip(c byte) bool {
	s.space()
	if len(s.b) == 0 || s.b[0] != c {
		return false
	}
	s.b = s.b[1:]
	return true
}

// token skips white space and reads a token, which may be empty.
func (s *scanner) token() []byte {
	s.space()
	i := 0
	for i < len(s.b) && isTokenByte(s.b[i]) {
		i++
	}
	token := s.b[:i]
	s.b = s.b[i:]
	return token
}

// params reads the remaining ";name=value" pairs and skips anything else.
func (s *scanner) params() []Param {
	var params []Param
	for len(params) < maxParams && s.semicolon() {
		name := s.token()
		if len(name) == 0 || !s.skip('=') {
			continue
		}
		params = append(params, Param{sharedString(name), s.value()})
	}
	return params
}

// semicolon skips everything up to and including the next semicolon outside quotes and comments. It
// reports whether there was one.
func (s *scanner) semicolon() bool {
	for len(s.b) > 0 {
		switch s.b[0] {
		case ';':
			s.b = s.b[1:]
			return true
		case '"':
			_, s.b = quoted(s.b, nil)
		case '(':
			_, s.b = comment(s.b, nil)
		default:
			s.b = s.b[1:]
		}
	}
	return false
}

// value reads a parameter's value. A value that lacks its quotes ends at the semicolon.
func (s *scanner) value() string {
	s.space()
	if len(s.b) > 0 && s.b[0] == '"' {
		var text []byte
		text, s.b = quoted(s.b, nil)
		return sharedString(text)
	}
	i, last := 0, 0
	for ; i < len(s.b) && s.b[i] != ';'; i++ {
		if c := s.b[i]; c == '(' && last > 0 && last < i {
			break // a comment after the value
		} else if c != ' ' && c != '\t' {
			last = i + 1
		}
	}
	text := s.b[:last]
	s.b = s.b[i:]
	return sharedString(text)
}

// quoted reads the quoted string at the start of b and appends its text to dst. If the closing
// quote is missing, the string ends with b.
func quoted(b, dst []byte) (text, rest []byte) {
	for i := 1; i < len(b); i++ {
		switch b[i] {
		case '"':
			return dst, b[i+1:]
		case '\\':
			i++
			if i == len(b) {
				return dst, nil
			}
		}
		dst = append(dst, b[i])
	}
	return dst, nil
}

// comment reads the comment at the start of b and appends its text to dst, with nested comments. If
// the closing parenthesis is missing, the comment ends with b.
func comment(b, dst []byte) (text, rest []byte) {
	depth := 1
	for i := 1; i < len(b); i++ {
		switch b[i] {
		case '(':
			depth++
		case ')':
			depth--
			if depth == 0 {
				return dst, b[i+1:]
			}
		case '\\':
			i++
			if i == len(b) {
				return dst, nil
			}
		}
		dst = append(dst, b[i])
	}
	return dst, nil
}

func isTokenByte(c byte) bool {
	switch c {
	case '(', ')', '<', '>', '@', ',', ';', ':', '\\', '"', '/', '[', ']', '?', '=':
		return false
	}
	return c > ' ' && c < 0x7f
}

// lowerToken returns the token in lower case.
func lowerToken(token []byte) string {
	var buf [maxToken]byte
	return sharedString(appendLower(buf[:0], token))
}

// sharedString returns b as a string, without allocating memory for the most frequent values.
func sharedString(b []byte) string {
	if s, ok := sharedStrings[string(b)]; ok {
		return s
	}
	return string(b)
}

var sharedStrings = func() map[string]string {
	all := map[string]string{}
	for s := range strings.FieldsSeq(`text plain html multipart mixed alternative related message rfc822 image application
		7bit 8bit base64 quoted-printable charset utf-8 UTF-8 us-ascii boundary name filename attachment inline`) {
		all[s] = s
	}
	return all
}()
