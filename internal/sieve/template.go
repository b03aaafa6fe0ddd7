package sieve

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A template is a string argument, which may have variables (RFC 5229 §3).
type template struct {
	written string
	pieces  []piece // nil without variables
}

// A piece is a variable with the text before it. The last piece of a template has only text.
type piece struct {
	text     string
	variable variable
}

func (t template) isConstant() bool {
	return t.pieces == nil
}

func (c *compiler) templates(list []string) []template {
	if list == nil {
		return nil
	}
	compiled := make([]template, len(list))
	for i, s := range list {
		compiled[i] = c.template(s)
	}
	return compiled
}

func (c *compiler) template(s string) template {
	t := template{written: c.literal(s)}
	if !c.enabled["variables"] {
		return t
	}
	rest := t.written
	for {
		before, name, after, found := cutReference(rest)
		if !found {
			break
		}
		t.pieces = append(t.pieces, piece{before, c.reference(name)})
		rest = after
	}
	if t.pieces != nil {
		t.pieces = append(t.pieces, piece{text: rest})
	}
	c.script.memory += len(t.pieces) * pieceMemory
	return t
}

// literal compiles a string in which variables have no meaning.
func (c *compiler) literal(s string) string {
	c.script.memory += stringMemory + len(s)
	if !c.enabled["encoded-character"] {
		return s
	}
	decoded, err := decodeCharacters(s)
	c.check(err)
	return decoded
}

// cutReference cuts s around its first reference to a variable. Text that only resembles one stays
// as it is.
func cutReference(s string) (before, name, after string, found bool) {
	for from := 0; ; {
		offset := strings.Index(s[from:], "${")
		if offset < 0 {
			return s, "", "", false
		}
		start := from + offset
		from = start + len("${")
		end := from
		for end < len(s) && (isLetter(s[end]) || isDigit(s[end]) || s[end] == '.') {
			end++
		}
		if end < len(s) && s[end] == '}' && isReference(s[from:end]) {
			return s[:start], s[from:end], s[end+1:], true
		}
	}
}

// isReference reports whether name is an identifier or a number, perhaps in a namespace.
func isReference(name string) bool {
	namespace, _, hasNamespace := strings.Cut(name, ".")
	if hasNamespace && !isIdentifier(namespace) {
		return false
	}
	for part := range strings.SplitSeq(name, ".") {
		isNumber := part != "" && digitsLength(part) == len(part)
		if !isNumber && !isIdentifier(part) {
			return false
		}
	}
	return true
}

// expand returns the string with the values of its variables.
func (r *run) expand(t template) string {
	if t.isConstant() {
		if !r.spend(1 + len(t.written)/scanBytes) {
			return ""
		}
		return t.written
	}
	var b strings.Builder
	for _, p := range t.pieces {
		value := r.get(p.variable)
		if !r.spend(nodeSteps) || !r.allocate(len(p.text)+len(value)) {
			return ""
		}
		b.WriteString(p.text)
		b.WriteString(value)
	}
	return b.String()
}

func (r *run) expandAll(list []template) []string {
	var expanded []string
	for _, t := range list {
		expanded = append(expanded, r.expand(t))
	}
	r.spend(len(list) * nodeSteps)
	return expanded
}

// decodeCharacters replaces ${hex:...} and ${unicode:...} (RFC 5228 §2.4.2.4).
func decodeCharacters(s string) (string, error) {
	if !strings.Contains(s, "${") {
		return s, nil
	}
	var b strings.Builder
	for {
		before, after, found := strings.Cut(s, "${")
		b.WriteString(before)
		if !found {
			return b.String(), nil
		}
		decoded, rest, err := decodeSequence(after)
		switch {
		case errors.Is(err, errNoSequence):
			b.WriteString("${")
			s = after
		case err != nil:
			return "", err
		default:
			b.Write(decoded)
			s = rest
		}
	}
}

var errNoSequence = errors.New("not a sequence of encoded characters")

// decodeSequence decodes the text after "${", and returns the text after its closing brace.
func decodeSequence(s string) (decoded []byte, rest string, err error) {
	length := wordLength(s)
	kind := lower(s[:length])
	list, hasColon := strings.CutPrefix(s[length:], ":")
	end := strings.TrimLeft(list, "0123456789abcdefABCDEF \t\r\n")
	rest, closed := strings.CutPrefix(end, "}")
	numbers := strings.Fields(list[:len(list)-len(end)])
	if kind != "hex" && kind != "unicode" || !hasColon || !closed || len(numbers) == 0 {
		return nil, "", errNoSequence
	}
	for _, number := range numbers {
		n, err := strconv.ParseInt(number, 16, 32)
		switch {
		case kind == "hex" && len(number) > 2:
			return nil, "", errNoSequence
		case kind == "hex":
			decoded = append(decoded, byte(n))
		case err != nil || !utf8.ValidRune(rune(n)):
			return nil, "", fmt.Errorf("%.40s is not a Unicode character", number)
		default:
			decoded = utf8.AppendRune(decoded, rune(n))
		}
	}
	return decoded, rest, nil
}
