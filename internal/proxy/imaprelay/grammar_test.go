package imaprelay

import (
	"fmt"
	"strings"
	"testing"
)

func TestCharacterClasses(t *testing.T) {
	const ofNames = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-"
	const ofTags = ofNames + "!#$&',./:;<=>?@[]^_`|}~"
	for r := range rune(256) {
		if got := isNameChar(r); got != strings.ContainsRune(ofNames, r) {
			t.Errorf("isNameChar(%q) = %v", r, got)
		}
		if got := isNoTagChar(r); got == strings.ContainsRune(ofTags, r) {
			t.Errorf("isNoTagChar(%q) = %v", r, got)
		}
	}
}

func TestCommandNeedsValidTag(t *testing.T) {
	for tag, want := range map[string]string{
		"a":                           "NOOP",
		"":                            "",
		"a+":                          "",
		strings.Repeat("a", maxTag):   "NOOP",
		strings.Repeat("a", maxTag+1): "",
	} {
		if _, name, _ := parseCommand([]byte(tag + " NOOP")); string(name) != want {
			t.Errorf("with the tag %q: got the name %q, want %q", tag, name, want)
		}
	}
}

func TestKeywordsAreASCII(t *testing.T) {
	if !is([]byte("select"), "SELECT") || is([]byte("ſelect"), "SELECT") {
		t.Error("only ASCII letters may differ in case")
	}
}

func TestHeaderOfLine(t *testing.T) {
	malformed := header{size: -1, synchronizing: true}
	for line, want := range map[string]header{
		"{5}\n":     {size: 5, synchronizing: true},
		"x {0+}\n":  {},
		"5}\r\n":    malformed,
		"x {5x}\n":  malformed,
		"x {-5}\n":  malformed,
		"x {+5+}\n": malformed,
	} {
		if got, found := (piece{data: []byte(line), endsLine: true}).header(); !found || got != want {
			t.Errorf("%q: got %+v and %v, want %+v", line, got, found, want)
		}
	}
	if got := (piece{data: []byte("part")}).text(); string(got) != "part" {
		t.Errorf("got %q as the text of a part of a line", got)
	}
}

func TestUnquote(t *testing.T) {
	for text, want := range map[string]string{`a" b`: `a`, `a\"b"`: `a"b`, `a`: `a`, `a\`: `a\`, `\"`: `"`} {
		if got := unquote([]byte(text)); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

// TestSearchesInText searches each part of a text. The bytes around the part must not count.
func TestSearchesInText(t *testing.T) {
	const text = `\Seen \x\Seen a {0 a`
	isA := func(word []byte) bool { return string(word) == "a" }
	for end := range len(text) + 1 {
		for start := range end + 1 {
			part := []byte(text)[start:end]
			if got := hasFlag(part, `\Seen`); got != strings.Contains(string(part), `\Seen`) {
				t.Errorf("hasFlag(%q) = %v", part, got)
			}
			if got := hasWord(part, isA); got != strings.Contains(string(part), "a") {
				t.Errorf("hasWord(%q) = %v", part, got)
			}
			if got := hasHeader(part); got != strings.Contains(string(part), "{0") {
				t.Errorf("hasHeader(%q) = %v", part, got)
			}
		}
	}
}

func TestNameInLiteralIsLimited(t *testing.T) {
	for size, want := range map[int]int{maxMailboxName: maxMailboxName, maxMailboxName + 1: 0} {
		command := fmt.Sprintf("C a SELECT {%d+}\r\n%s\r\n", size, strings.Repeat("x", size))
		m, _, _ := script{command, "S a OK\r\n"}.run(t)
		if got := len(m.Selected().Name); got != want {
			t.Errorf("a name of %d bytes: got %d, want %d", size, got, want)
		}
	}
}
