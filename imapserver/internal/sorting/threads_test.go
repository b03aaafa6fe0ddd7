package sorting

import (
	"fmt"
	"strings"
	"testing"
)

func ok() error { return nil }

// show returns threads in the form of a THREAD response. Messages count from 1.
func show(f *Forest) string {
	var b strings.Builder
	before := Open
	for token := range f.Tokens() {
		if before >= 0 && token != Close {
			b.WriteByte(' ')
		}
		switch before = token; token {
		case Open:
			b.WriteByte('(')
		case Close:
			b.WriteByte(')')
		default:
			fmt.Fprint(&b, token+1)
		}
	}
	return b.String()
}

// mail describes messages in the order of the mailbox, one in a word:
// "id<reference,reference/subject". An id or a subject may be missing; subjects of replies begin
// with "+". The messages are sent and arrive one after the other.
func mail(words string) *Selection {
	m := &Selection{}
	for i, word := range strings.Fields(words) {
		word, subject, _ := strings.Cut(word, "/")
		id, references, _ := strings.Cut(word, "<")
		subject, reply := strings.CutPrefix(subject, "+")
		l := Links{Reply: reply}
		if id != "" {
			l.ID = hashID([]byte(id))
		}
		for r := range strings.SplitSeq(references, ",") {
			if r != "" {
				l.References = append(l.References, hashID([]byte(r)))
			}
		}
		m[Ancestors].Links = append(m[Ancestors].Links, l)
		m[Subject].Texts = append(m[Subject].Texts, subject)
		m[Sent].Numbers = append(m[Sent].Numbers, int64(i))
		m[Arrival].Numbers = append(m[Arrival].Numbers, int64(i))
	}
	return m
}

func TestReferences(t *testing.T) {
	for _, c := range []struct{ name, mail, want string }{
		{"no messages", "", ""},
		{"chain", "a b<a c<a,b d<a,b,c", "(1 2 3 4)"},
		{"chain, newest first", "d<a,b,c c<a,b b<a a", "(4 3 2 1)"},
		{"siblings", "a b<a c<a d<a,c e<a,c", "(1 (2)(3 (4)(5)))"},
		{"missing parent of one", "b<a", "(1)"},
		{"missing parent of two", "b<a c<a", "((1)(2))"},
		{"missing ancestors", "d<a,b,c e<a,b f<a,b,c", "((1)(2)(3))"},
		{"missing in the middle", "a c<a,b d<a,b", "(1 (2)(3))"},
		{"duplicate id", "a a b<a", "(1 3)(2)"},
		{"no id", "<a <a a", "(3 (1)(2))"},
		{"answers itself", "a<a", "(1)"},
		{"two answer each other", "a<b b<a", "(2 1)"},
		{"cycle of three", "a<c b<a c<b", "(3 1 2)"},
		{"the last reference counts", "c<a,b a b d<b,a,c b<x", "(3 (1 4)(2))(5)"},
		{"same subject", "a/s b/s", "((1)(2))"},
		{"reply by subject", "a/s b/+s", "(1 2)"},
		{"reply before its original", "a/+s b/s", "(2 1)"},
		{"two replies by subject", "a/+s b/+s", "((1)(2))"},
		{"three by subject", "a/s b/s c/s d/+s", "((1)(2)(3)(4))"},
		{"missing parent and subject", "a/+s b<x/+s c<x/+s", "((1)(2)(3))"},
		{"two missing parents", "b<x/s c<x/s d<y/s e<y/s f/t", "((1)(2)(3)(4))(5)"},
		{"no subject", "a b", "(1)(2)"},
	} {
		f, err := References(mail(c.mail), ok)
		if err != nil {
			t.Fatal(err)
		}
		if got := show(f); got != c.want {
			t.Errorf("%s: %s: got %s, want %s", c.name, c.mail, got, c.want)
		}
	}
}

func TestRefs(t *testing.T) {
	for words, want := range map[string]string{
		"a/s b/s c<a/+s":  "(2)(1 3)",
		"a b c<x d<x e<b": "(1)((3)(4))(2 5)",
	} {
		f, err := Refs(mail(words), ok)
		if err != nil {
			t.Fatal(err)
		}
		if got := show(f); got != want {
			t.Errorf("%s: got %s, want %s", words, got, want)
		}
	}
}

func TestOrderedSubject(t *testing.T) {
	m := mail("a/s b/t c/s d/s e/t f/u")
	m[Sent].Numbers[2] = -1
	if got, want := show(OrderedSubject(m)), "(3 (1)(4))(2 5)(6)"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestDeepThreads(t *testing.T) {
	const n = 100_000
	for name, next := range map[string]func(i int) Links{
		"answers":          func(i int) Links { return Links{ID: uint64(i + 1), References: []uint64{uint64(i)}} },
		"newest first":     func(i int) Links { return Links{ID: uint64(n - i), References: []uint64{uint64(n - i - 1)}} },
		"one large circle": func(i int) Links { return Links{ID: uint64(i + 1), References: []uint64{uint64((i+1)%n + 1)}} },
	} {
		m := &Selection{Sent: {Numbers: make([]int64, n)}, Subject: {Texts: make([]string, n)}, Ancestors: {Links: make([]Links, n)}}
		for i := range m[Ancestors].Links {
			m[Ancestors].Links[i] = next(i)
		}
		f, err := References(m, ok)
		if err != nil {
			t.Fatal(err)
		}
		messages, open := 0, 0
		for token := range f.Tokens() {
			switch token {
			case Open:
				open++
			case Close:
			default:
				messages++
			}
		}
		if messages != n || open != 1 {
			t.Errorf("%s: %d messages in %d threads, want %d in 1", name, messages, open, n)
		}
	}
}
