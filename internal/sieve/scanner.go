package sieve

import (
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A scanner reads the tokens of a script (RFC 5228 §8.1).
type scanner struct {
	rest string // not yet read; empty after an error
	line int
	err  *Error

	lineNotUTF8 int // see Description
}

func (s *scanner) fail(line int, format string, args ...any) {
	if s.err == nil {
		s.err = errorAt(line, format, args...)
	}
	s.rest = ""
}

// failExpected reports that the next token is not the wanted one.
func (s *scanner) failExpected(wanted string) {
	s.peek()
	if s.rest == "" {
		s.fail(s.line, "expected %s, but the script ends", wanted)
		return
	}
	_, size := utf8.DecodeRuneInString(s.rest)
	s.fail(s.line, "expected %s, but found %q", wanted, s.rest[:size])
}

func (s *scanner) take(n int) string {
	taken := s.rest[:n]
	s.rest = s.rest[n:]
	s.line += strings.Count(taken, "\n")
	return taken
}

// takeLine returns the rest of the line without its line end.
func (s *scanner) takeLine() string {
	end := strings.IndexByte(s.rest, '\n')
	if end < 0 {
		return s.take(len(s.rest))
	}
	return strings.TrimSuffix(s.take(end + 1)[:end], "\r")
}

// peek skips white space and comments, and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for s.rest != "" {
		switch c := s.rest[0]; {
		case c == ' ' || c == '\t' || c == '\r' || c == '\n':
			s.take(1)
		case c == '#':
			s.takeLine()
		case strings.HasPrefix(s.rest, "/*"):
			s.skipBracketComment()
		default:
			return c
		}
	}
	return 0
}

func (s *scanner) skipBracketComment() {
	comment, _, closed := strings.Cut(s.rest[len("/*"):], "*/")
	if !closed {
		s.fail(s.line, `the comment has no closing "*/"`)
		return
	}
	s.take(len("/*") + len(comment) + len("*/"))
}

// accept reads the next token if it is c.
func (s *scanner) accept(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.take(1)
	return true
}

func (s *scanner) expect(c byte) {
	if !s.accept(c) {
		s.failExpected(strconv.Quote(string(c)))
	}
}

// word reads letters and digits, and returns them in lower case.
func (s *scanner) word() string {
	n := wordLength(s.rest)
	if n == 0 {
		s.failExpected("a name")
		return ""
	}
	return lower(s.take(n))
}

// number reads a number, which begins with a digit (RFC 5228 §2.4.1).
func (s *scanner) number() int64 {
	word := s.word()
	digits := word[:len(word)-1]
	var unit int64
	switch word[len(word)-1] {
	case 'k':
		unit = 1 << 10
	case 'm':
		unit = 1 << 20
	case 'g':
		unit = 1 << 30
	default:
		digits = word
		unit = 1
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || n > math.MaxInt64/unit {
		s.fail(s.line, "%.40q is not a valid number", word)
		return 0
	}
	return n * unit
}

const multiLineStart = "text:"

func (s *scanner) atString() bool {
	if s.peek() == '"' {
		return true
	}
	return len(s.rest) >= len(multiLineStart) && strings.EqualFold(s.rest[:len(multiLineStart)], multiLineStart)
}

// string reads a string in either form (RFC 5228 §2.4.2). Its line ends become CRLF.
func (s *scanner) string() string {
	if !s.atString() {
		s.failExpected("a string")
		return ""
	}
	line := s.line
	var text string
	if s.accept('"') {
		text = s.quotedString()
	} else {
		text = s.multiLineString()
	}
	if s.lineNotUTF8 == 0 && !utf8.ValidString(text) {
		s.lineNotUTF8 = line
	}
	return text
}

func (s *scanner) quotedString() string {
	end := strings.IndexAny(s.rest, "\"\\\n")
	if end >= 0 && s.rest[end] == '"' {
		return s.take(end + 1)[:end]
	}
	var b strings.Builder
	for i := 0; i < len(s.rest); i++ {
		if s.rest[i] == '"' {
			s.take(i + 1)
			return b.String()
		}
		if s.rest[i] == '\\' && i+1 < len(s.rest) {
			i++
		}
		if s.rest[i] == '\n' && (i == 0 || s.rest[i-1] != '\r') {
			b.WriteByte('\r')
		}
		b.WriteByte(s.rest[i])
	}
	s.fail(s.line, "the string has no closing quote")
	return ""
}

func (s *scanner) multiLineString() string {
	start := s.line
	s.take(len(multiLineStart))
	after := strings.TrimLeft(s.takeLine(), " \t")
	if after != "" && after[0] != '#' {
		s.fail(start, `"text:" must be at the end of its line`)
	}
	var b strings.Builder
	for s.rest != "" {
		line := s.takeLine()
		if line == "." {
			return b.String()
		}
		if strings.HasPrefix(line, "..") {
			line = line[1:]
		}
		b.WriteString(line)
		b.WriteString("\r\n")
	}
	s.fail(start, "the text has no closing line with a single dot")
	return ""
}
