package message

// AppendFields appends all fields with this name to dst, unchanged. Matcher.Header finds the same
// matches in them as in the whole header, so a search for many texts in one field need not read the
// other fields each time.
func AppendFields(dst, header []byte, name string) []byte {
	for n, field := range headerFields(header) {
		if isName(n, name) {
			dst = append(dst, field...)
		}
	}
	return dst
}

// TakeBuffers takes over the buffers of another Matcher, which must have finished its search. So
// Matchers that search one after the other need only one set of buffers.
func (x *Matcher) TakeBuffers(other *Matcher) {
	x.window, x.block, x.decoder = other.window[:0], other.block[:0], other.decoder
	other.window, other.block, other.decoder = nil, nil, transferDecoder{}
}
