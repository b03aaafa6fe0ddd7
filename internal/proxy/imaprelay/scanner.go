package imaprelay

import (
	"bytes"
	"strconv"
)

const (
	// maxLine is the size of the longest line that is examined as a whole, in bytes.
	maxLine = 8 << 10
	// lineTail is the least size of the last piece of a longer line. After a long set of messages, it
	// has the other arguments, and the header of a literal.
	lineTail = 1 << 10
)

// A scanner divides one direction of a session into pieces: lines, and the data of literals. Its
// caller decides which lines announce a literal.
//
// Invariant: the pieces of lines do not depend on how the input is divided into packets.
type scanner struct {
	unread  []byte // input that no piece has taken; nil while there is none
	literal int64  // bytes of a literal that have yet to come
	midLine bool   // the last piece did not end its line
	resumed bool   // the current line follows a literal
}

// A piece is a line with its end, a part of a long line, or a part of a literal.
type piece struct {
	data      []byte
	isLiteral bool
	first     bool // it begins a command or response
	endsLine  bool
}

// atBoundary reports whether the next piece begins a command or response.
func (s *scanner) atBoundary() bool { return s.literal == 0 && !s.midLine && !s.resumed }

// join returns the unread input followed by in. The caller must pass the part that it does not take
// to keep.
func (s *scanner) join(in []byte) []byte {
	if s.unread == nil {
		return in
	}
	s.unread = append(s.unread, in...)
	return s.unread
}

// keep stores the input for the next join.
func (s *scanner) keep(rest []byte) {
	switch {
	case len(rest) == 0:
		s.unread = nil
	case len(rest) != len(s.unread):
		s.unread = bytes.Clone(rest)
	}
}

// peek returns the piece at the start of in, or false if it is not complete.
func (s *scanner) peek(in []byte) (piece, bool) {
	if s.literal > 0 {
		size := min(s.literal, int64(len(in)))
		return piece{data: in[:size], isLiteral: true}, size > 0
	}
	p := piece{first: s.atBoundary()}
	end := bytes.IndexByte(in[:min(len(in), maxLine)], '\n')
	switch {
	case end >= 0:
		p.data = in[:end+1]
		p.endsLine = true
	case len(in) >= maxLine:
		p.data = in[:maxLine-lineTail]
		p.data = bytes.TrimSuffix(p.data, []byte("\r")) // the next byte shows whether it ends a line
	}
	return p, p.data != nil
}

// take moves past a result of peek.
func (s *scanner) take(p piece) {
	if p.isLiteral {
		s.literal -= int64(len(p.data))
		return
	}
	s.midLine = !p.endsLine
	s.resumed = s.resumed && s.midLine
}

// expectLiteral says that the line just taken is followed by a literal.
func (s *scanner) expectLiteral(size int64) {
	s.literal = size
	s.resumed = true
}

// text returns a piece of a line without the line's end.
func (p piece) text() []byte {
	if !p.endsLine {
		return p.data
	}
	return bytes.TrimSuffix(p.data[:len(p.data)-1], []byte("\r"))
}

// A header announces a literal (RFC 9051 §4.3).
type header struct {
	size          int64 // negative if the header is malformed
	synchronizing bool  // the sender waits for a continuation request
}

// header returns the header at the end of a line. Any line that ends with a brace may have one in
// the eyes of a lenient server.
func (p piece) header() (h header, found bool) {
	if !p.endsLine {
		return header{}, false
	}
	text, found := bytes.CutSuffix(p.text(), []byte("}"))
	if !found {
		return header{}, false
	}
	malformed := header{size: -1, synchronizing: true}
	brace := bytes.LastIndexByte(text, '{')
	if brace < 0 {
		return malformed, true
	}
	digits, plus := bytes.CutSuffix(text[brace+1:], []byte("+"))
	size, err := strconv.ParseUint(string(digits), 10, 63)
	if err != nil {
		return malformed, true
	}
	return header{size: int64(size), synchronizing: !plus}, true
}

// cutWord returns the text before the first space, and the text after it.
func cutWord(text []byte) (word, rest []byte) {
	word, rest, _ = bytes.Cut(text, []byte(" "))
	return word, rest
}

// is reports whether a word is this keyword, in any letter case.
func is(word []byte, keyword string) bool {
	return len(word) == len(keyword) && bytes.EqualFold(word, []byte(keyword))
}
