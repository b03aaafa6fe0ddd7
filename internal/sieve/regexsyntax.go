package sieve

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// A translator converts an extended regular expression of POSIX, with the escapes that the GNU C
// library adds, to Go's syntax.
type translator struct {
	rest string
	out  strings.Builder
	// fold makes the expression fit for texts whose ASCII letters are in upper case. Go's flag i
	// would also fold other letters, which i;ascii-casemap does not.
	fold bool
	open int // parentheses
}

// gnuEscapes maps the characters after a backslash that are not literal. Go has only one
// assertion for both ends of a word.
var gnuEscapes = map[rune]string{
	'w': `\w`, 'W': `\W`, 's': `[[:space:]]`, 'S': `[^[:space:]]`,
	'b': `\b`, 'B': `\B`, '<': `\b`, '>': `\b`, '`': `\A`, '\'': `\z`,
}

func translateRegex(key string, fold bool) (string, error) {
	t := translator{rest: key, fold: fold}
	t.out.WriteString("(?s)")
	for t.rest != "" {
		err := t.token()
		if err != nil {
			return "", err
		}
	}
	return t.out.String(), nil
}

func (t *translator) next() rune {
	c, size := utf8.DecodeRuneInString(t.rest)
	t.rest = t.rest[size:]
	return c
}

func (t *translator) accept(prefix string) bool {
	var found bool
	t.rest, found = strings.CutPrefix(t.rest, prefix)
	return found
}

func (t *translator) token() error {
	switch c := t.next(); {
	case c == '\\':
		return t.escape()
	case c == '[':
		return t.bracketExpression()
	case c == '(' && t.accept("?"):
		return errors.New(`"(?" is not POSIX syntax`)
	case c == '(':
		t.open++
		t.out.WriteRune(c)
	case c == ')' && t.open > 0:
		t.open--
		t.out.WriteRune(c)
	case c == '{' && t.accept(","):
		t.out.WriteString("{0,")
	case strings.ContainsRune("^$.|*+?{}", c):
		t.out.WriteRune(c)
	default:
		t.literal(c)
	}
	return nil
}

func (t *translator) literal(c rune) {
	text := string(c)
	if t.fold {
		text = upper(text)
	}
	t.out.WriteString(regexp.QuoteMeta(text))
}

func (t *translator) escape() error {
	if t.rest == "" {
		return errors.New("it ends with a backslash")
	}
	switch c := t.next(); {
	case '1' <= c && c <= '9':
		return errors.New("backreferences are not supported")
	case gnuEscapes[c] != "":
		t.out.WriteString(gnuEscapes[c])
	default:
		t.literal(c)
	}
	return nil
}

// bracketExpression translates the text after "[". In it, a backslash is an ordinary character.
func (t *translator) bracketExpression() error {
	t.out.WriteByte('[')
	if t.accept("^") {
		t.out.WriteByte('^')
	}
	for t.rest != "" {
		if t.accept("[:") {
			t.characterClass()
		} else {
			t.characterRange()
		}
		if t.accept("]") { // only now, because the first element may be "]"
			t.out.WriteByte(']')
			return nil
		}
	}
	return errors.New(`a closing "]" is missing`)
}

func (t *translator) characterClass() {
	var name string
	name, t.rest, _ = strings.Cut(t.rest, ":]")
	if t.fold && name == "lower" {
		name = "upper"
	}
	if !isIdentifier(name) {
		name = "invalid" // other text could end the brackets
	}
	t.out.WriteString("[:" + name + ":]")
}

// characterRange translates a range, or a single character.
func (t *translator) characterRange() {
	first := t.bracketCharacter()
	last := first
	if !strings.HasPrefix(t.rest, "-]") && t.accept("-") {
		last = t.bracketCharacter()
	}
	t.writeRange(first, last)
	if t.fold && first <= 'z' && last >= 'a' {
		const distance = 'a' - 'A'
		t.writeRange(max(first, 'a')-distance, min(last, 'z')-distance)
	}
}

// bracketCharacter reads a character, which may be written as [.c.] or [=c=].
func (t *translator) bracketCharacter() rune {
	for _, mark := range []string{".", "="} {
		if t.accept("[" + mark) {
			c := t.next()
			t.accept(mark + "]")
			return c
		}
	}
	return t.next()
}

func (t *translator) writeRange(first, last rune) {
	fmt.Fprintf(&t.out, `\x{%x}-\x{%x}`, first, last)
}
