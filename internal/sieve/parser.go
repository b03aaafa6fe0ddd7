package sieve

import "strings"

// maxNesting limits the levels of blocks and tests together.
const maxNesting = 64

// A node is a command or a test in the syntax tree (RFC 5228 §8.2).
type node struct {
	line      int
	name      string // in lower case
	arguments []argument
	tests     []*node
	testList  bool // the tests are in parentheses
	block     []*node
	hasBlock  bool
}

type argumentKind uint8

const (
	noArgument argumentKind = iota
	tagArgument
	numberArgument
	stringArgument
	listArgument
)

func (k argumentKind) String() string {
	return [...]string{"nothing", "a tag", "a number", "a string", "a list of strings"}[k]
}

type argument struct {
	line    int
	kind    argumentKind
	tag     string // in lower case, without the colon
	number  int64
	strings []string
}

// is reports whether the argument can stand where the kind is expected.
func (a argument) is(kind argumentKind) bool {
	return a.kind == kind || a.kind == stringArgument && kind == listArgument
}

type parser struct {
	scanner
}

// parse returns the commands of a script, and Description.LineNotUTF8.
func parse(text string) (commands []*node, lineNotUTF8 int, err error) {
	before, _, hasNUL := strings.Cut(text, "\x00")
	if hasNUL {
		return nil, 0, errorAt(1+strings.Count(before, "\n"), "the script has a NUL byte; save it as UTF-8")
	}
	p := parser{scanner{rest: text, line: 1}}
	commands = p.commands(0)
	if p.peek() != 0 {
		p.failExpected("a command")
	}
	if p.err != nil {
		return nil, 0, p.err
	}
	return commands, p.lineNotUTF8, nil
}

func (p *parser) commands(depth int) []*node {
	var list []*node
	for isLetter(p.peek()) {
		list = append(list, p.command(depth))
	}
	return list
}

func (p *parser) command(depth int) *node {
	n := p.node(depth)
	switch {
	case p.accept(';'):
	case p.accept('{'):
		n.hasBlock = true
		n.block = p.commands(depth + 1)
		if p.peek() == 0 {
			p.fail(n.line, `the block of %.40s has no closing "}"`, n.name)
		}
		p.expect('}')
	case p.peek() == 0:
		p.fail(n.line, `%.40s has no closing ";"`, n.name)
	default:
		p.failExpected(`";" or "{"`)
	}
	return n
}

// node reads a name with its arguments and tests.
func (p *parser) node(depth int) *node {
	p.peek()
	if depth >= maxNesting {
		p.fail(p.line, "blocks and tests are nested more than %d levels deep", maxNesting)
	}
	n := &node{line: p.line}
	n.name = p.word()
	for a := p.argument(); a.kind != noArgument; a = p.argument() {
		n.arguments = append(n.arguments, a)
	}
	switch {
	case p.accept('('):
		n.testList = true
		n.tests = append(n.tests, p.node(depth+1))
		for p.accept(',') {
			n.tests = append(n.tests, p.node(depth+1))
		}
		p.expect(')')
	case isLetter(p.peek()):
		n.tests = append(n.tests, p.node(depth+1))
	}
	return n
}

// argument reads the next argument, if there is one.
func (p *parser) argument() argument {
	next := p.peek()
	a := argument{line: p.line}
	switch {
	case p.accept(':'):
		a.kind = tagArgument
		a.tag = p.word()
	case isDigit(next):
		a.kind = numberArgument
		a.number = p.number()
	case p.atString():
		a.kind = stringArgument
		a.strings = append(a.strings, p.string())
	case p.accept('['):
		a.kind = listArgument
		a.strings = append(a.strings, p.string())
		for p.accept(',') {
			a.strings = append(a.strings, p.string())
		}
		p.expect(']')
	}
	return a
}
