package sievewire

import (
	"bufio"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// read returns the words of the first command in input, and the input after it.
func read(r Reader, input string) (words []string, rest string, err error) {
	in := bufio.NewReader(strings.NewReader(input))
	r.In = in
	r.ReadLine = func() (string, error) {
		line, err := in.ReadString('\n')
		return strings.TrimRight(line, "\r\n"), err
	}
	line, err := r.ReadLine()
	if err == nil {
		words, err = r.Words(line)
	}
	unread, _ := io.ReadAll(in)
	return words, string(unread), err
}

func TestWords(t *testing.T) {
	strict := Reader{MaxWords: 3, KeptLiteral: 5}
	lenient := Reader{MaxWords: 3, KeptLiteral: 5, Lenient: true}
	for _, c := range []struct {
		reader Reader
		input  string
		want   []string // nil: a SyntaxError
	}{
		{strict, `A "b \"c\\" d`, []string{"A", `b "c\`, "d"}},
		{strict, "A {3+}\r\nb\r\n {1}\r\nc", []string{"A", "b\r\n", "c"}},
		{strict, "A {7+}\r\n1234567", []string{"A", "12345"}},
		{strict, `A "{1}" {x}`, []string{"A", "{1}", "{x}"}},
		{strict, `A "a\b"`, nil},
		{lenient, `A "a\b"`, []string{"A", "ab"}},
		{lenient, `A "a\`, nil},
		{strict, `A "open`, nil},
		{strict, "A b c d", nil},
		{strict, "A b c {8+}\r\nLOGOUT\r\n", nil},
		{strict, "A \"open {8+}\r\nLOGOUT\r\n {8+}\r\nLOGOUT\r\n", nil},
	} {
		words, rest, err := read(c.reader, c.input+"\r\nNEXT")
		_, isSyntax := errors.AsType[SyntaxError](err)
		if !slices.Equal(words, c.want) || isSyntax != (c.want == nil) || rest != "NEXT" {
			t.Errorf("%q: got %q, %v, and %q is left", c.input, words, err, rest)
		}
	}
}

func TestMaxSize(t *testing.T) {
	limited := Reader{MaxWords: 100, KeptLiteral: 100, MaxSize: 10}
	for input, want := range map[string]error{
		"A {4+}\r\n1234\r\n":                   nil,
		"A {5+}\r\n":                           ErrTooLong,
		"{99999999999+}\r\n":                   ErrTooLong,
		strings.Repeat("{0+}\r\n", 3) + "\r\n": ErrTooLong,
	} {
		if _, _, err := read(limited, input); err != want {
			t.Errorf("%q: got %v, want %v", input, err, want)
		}
	}
}

// FuzzStrings: no input panics, and each text is read as it was written.
func FuzzStrings(f *testing.F) {
	for _, seed := range []string{"", `a"b\`, "{3+}\r\nabc\r\n", "\xff\x00", `"{1}`, strings.Repeat(`"`, maxQuoted)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r := Reader{MaxWords: 2, KeptLiteral: int64(len(text))}
		read(r, text)
		words, rest, err := read(r, String(text)+" "+Literal(text)+"\r\n")
		if err != nil || rest != "" || !slices.Equal(words, []string{text, text}) {
			t.Errorf("got %q, %v, and %q is left", words, err, rest)
		}
	})
}
