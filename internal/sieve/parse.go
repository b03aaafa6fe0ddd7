// Package sieve compiles and runs mail filters (RFC 5228). A run only returns actions: it changes
// nothing, and its work is bounded by a count of steps, so its result does not depend on the load.
package sieve

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

const maxNesting = 32

// An Error is a fault of a script, as opposed to one of the store.
type Error struct {
	Line int
	Text string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Text) }

func fail(line int, format string, args ...any) { panic(&Error{line, fmt.Sprintf(format, args...)}) }

// A hostError carries an error of the Host through a run.
type hostError struct{ error }

// catch turns the panics of fail and check into errors.
func catch(err *error) {
	switch e := recover().(type) {
	case nil:
	case *Error:
		*err = e
	case hostError:
		*err = e.error
	default:
		panic(e)
	}
}

// An arg is a tag (':'), a number ('n'), a string ('s') or a list of strings ('l').
type arg struct {
	kind    byte
	strings []string
	number  int64
}

// A node is a command or a test.
type node struct {
	line     int
	name     string
	args     []arg // after the check: only the positional ones
	tags     map[string]arg
	tests    []*node
	testList bool
	block    []*node // nil: none
}

type parser struct {
	rest  string
	line  int
	depth int
}

func (p *parser) advance(n int) string {
	taken := p.rest[:n]
	p.rest, p.line = p.rest[n:], p.line+strings.Count(taken, "\n")
	return taken
}

func (p *parser) restOfLine() string {
	if i := strings.IndexByte(p.rest, '\n'); i >= 0 {
		return strings.TrimRight(p.advance(i+1), "\r\n")
	}
	return p.advance(len(p.rest))
}

// peek skips white space and comments, and returns the next byte, or 0 at the end.
func (p *parser) peek() byte {
	for p.rest != "" {
		switch c := p.rest[0]; {
		case c == ' ' || c == '\t' || c == '\r' || c == '\n':
			p.advance(1)
		case c == '#':
			p.restOfLine()
		case strings.HasPrefix(p.rest, "/*"):
			end := strings.Index(p.rest[2:], "*/")
			if end < 0 {
				fail(p.line, "the comment has no end")
			}
			p.advance(end + 4)
		default:
			return c
		}
	}
	return 0
}

func (p *parser) skip(c byte) bool {
	found := p.peek() == c
	if found {
		p.advance(1)
	}
	return found
}

func (p *parser) expect(c byte) {
	if !p.skip(c) {
		fail(p.line, "%c is missing", c)
	}
}

func isDigit(c byte) bool  { return '0' <= c && c <= '9' }
func isLetter(c byte) bool { return c == '_' || 'a' <= c|0x20 && c|0x20 <= 'z' }

func (p *parser) word() string {
	n := 0
	for n < len(p.rest) && (isLetter(p.rest[n]) || isDigit(p.rest[n])) {
		n++
	}
	if n == 0 {
		fail(p.line, "a name is missing")
	}
	return lower(p.advance(n))
}

func (p *parser) atString() bool {
	return p.peek() == '"' || len(p.rest) >= 5 && lower(p.rest[:5]) == "text:"
}

func (p *parser) string() string {
	if !p.atString() {
		fail(p.line, "a string is missing")
	}
	var b strings.Builder
	if p.skip('"') {
		for i := 0; i < len(p.rest); i++ {
			c := p.rest[i]
			if c == '"' {
				p.advance(i + 1)
				return strings.ReplaceAll(strings.ReplaceAll(b.String(), "\r\n", "\n"), "\n", "\r\n")
			}
			if c == '\\' && i+1 < len(p.rest) {
				i++
			}
			b.WriteByte(p.rest[i])
		}
		fail(p.line, "the string has no end")
	}
	if after := strings.TrimLeft(p.restOfLine()[5:], " \t"); after != "" && after[0] != '#' {
		fail(p.line, "text: must end its line")
	}
	for p.rest != "" {
		line := p.restOfLine()
		if line == "." {
			return b.String()
		}
		if strings.HasPrefix(line, "..") {
			line = line[1:]
		}
		b.WriteString(line + "\r\n")
	}
	fail(p.line, "the text has no end")
	return ""
}

func (p *parser) number() int64 {
	w := p.word()
	shift := 10 * (strings.IndexByte("kmg", w[len(w)-1]) + 1)
	if shift > 0 {
		w = w[:len(w)-1]
	}
	n, err := strconv.ParseInt(w, 10, 64-shift)
	if err != nil {
		fail(p.line, "invalid number")
	}
	return n << shift
}

func (p *parser) nest() func() {
	if p.depth++; p.depth > 2*maxNesting {
		fail(p.line, "too deeply nested")
	}
	return func() { p.depth-- }
}

// node reads a name with its arguments and tests.
func (p *parser) node() *node {
	defer p.nest()()
	p.peek()
	n := &node{line: p.line, name: p.word()}
	for {
		switch c := p.peek(); {
		case p.skip(':'):
			n.args = append(n.args, arg{kind: ':', strings: []string{p.word()}})
		case isDigit(c):
			n.args = append(n.args, arg{kind: 'n', number: p.number()})
		case p.atString():
			n.args = append(n.args, arg{kind: 's', strings: []string{p.string()}})
		case p.skip('['):
			list := []string{p.string()}
			for p.skip(',') {
				list = append(list, p.string())
			}
			p.expect(']')
			n.args = append(n.args, arg{kind: 'l', strings: list})
		case p.skip('('):
			n.testList, n.tests = true, []*node{p.node()}
			for p.skip(',') {
				n.tests = append(n.tests, p.node())
			}
			p.expect(')')
			return n
		case isLetter(c):
			n.tests = []*node{p.node()}
			return n
		default:
			return n
		}
	}
}

func (p *parser) commands() []*node {
	defer p.nest()()
	list := []*node{}
	for isLetter(p.peek()) {
		n := p.node()
		if p.skip('{') {
			n.block = p.commands()
			p.expect('}')
		} else {
			p.expect(';')
		}
		list = append(list, n)
	}
	return list
}

var encodedCharacters = regexp.MustCompile(`(?i)\$\{(hex:\s*[0-9a-f]{1,2}(?:\s+[0-9a-f]{1,2})*|unicode:\s*[0-9a-f]+(?:\s+[0-9a-f]+)*)\s*\}`)

// decodeCharacters implements RFC 5228 §2.4.2.4.
func decodeCharacters(line int, s string) string {
	return encodedCharacters.ReplaceAllStringFunc(s, func(found string) string {
		kind, numbers, _ := strings.Cut(found[2:len(found)-1], ":")
		var b []byte
		for number := range strings.FieldsSeq(numbers) {
			n, err := strconv.ParseInt(number, 16, 32)
			switch {
			case lower(kind) == "hex":
				b = append(b, byte(n))
			case err != nil || !utf8.ValidRune(rune(n)):
				fail(line, "invalid character %s", number)
			default:
				b = utf8.AppendRune(b, rune(n))
			}
		}
		return string(b)
	})
}
