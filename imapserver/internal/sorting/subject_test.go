package sorting

import (
	"strings"
	"testing"
)

func TestBaseSubject(t *testing.T) {
	for _, c := range []struct {
		subject, base string
		reply         bool
	}{
		{"Hello", "Hello", false},
		{"", "", false},
		{" \t Hello \t  world ", "Hello world", false},
		{"Re: Hello", "Hello", true},
		{"RE:Hello", "Hello", true},
		{"re  : fw: FWD: Hello", "Hello", true},
		{"Re[2]: Hello", "Hello", true},
		{"Re [2] : Hello", "Hello", true},
		{"Re[2[3]]: Hello", "Re[2[3]]: Hello", false},
		{"Re", "Re", false},
		{"Re:", "", true},
		{"Regarding: Hello", "Regarding: Hello", false},
		{"AW: Hello", "AW: Hello", false},
		{"[list] Hello", "Hello", false},
		{"[list][sub] Re: [list] Hello", "Hello", true},
		{"[list] [sub]", "[sub]", false},
		{"[list]", "[list]", false},
		{"[a[b] Hello", "[a[b] Hello", false},
		{"Hello [list]", "Hello [list]", false},
		{"Hello (fwd)", "Hello", true},
		{"Hello (FWD) (fwd)  ", "Hello", true},
		{"(fwd)", "", true},
		{"[fwd: Hello]", "Hello", true},
		{"[Fwd: Re: [list] Hello (fwd)]", "Hello", true},
		{"[fwd: [fwd: Hello]]", "Hello", true},
		{"[fwd: Hello] world", "world", false},
		{"[list] [fwd: Hello]", "Hello", true},
		{"[fwd:", "[fwd:", false},
		{"[fwd:]", "", true},
		{"Re: Grüße", "Grüße", true},
	} {
		if base, reply := BaseSubject(c.subject); base != c.base || reply != c.reply {
			t.Errorf("%q: got %q %t, want %q %t", c.subject, base, reply, c.base, c.reply)
		}
	}
}

func TestCollation(t *testing.T) {
	for text, want := range map[string]string{
		"Hello 1":       "HELLO 1",
		"é":             "E\u0301",
		"ǆ":             "D" + "z\u030c", // in title case only the first letter is large
		"ﬁ":             "fi",            // a ligature has no title case, and its letters are not changed
		"Å\u212b":       "A\u030aA\u030a",
		"ß ς σ":         "ß Σ Σ",
		"한":             "한", // syllables have no decomposition in UnicodeData.txt
		"a\u0323\u0307": "A\u0323\u0307",
		"a\u0307\u0323": "A\u0307\u0323", // marks keep their order
	} {
		if got := string(AppendCollated(nil, text)); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// step makes one step of RFC 5256 §2.1 as it is written, and reports whether it changed s.
func step(s string) (string, bool) {
	for _, trailer := range []string{" ", "(fwd)"} {
		if n := len(s) - len(trailer); n >= 0 && strings.EqualFold(s[n:], trailer) {
			return s[:n], true
		}
	}
	if strings.HasPrefix(s, " ") {
		return s[1:], true
	}
	rest := s
	for blob(rest) > 0 {
		rest = rest[blob(rest):]
	}
	if after, ok := cutReply(rest); ok {
		return after, true
	}
	if n := blob(s); n > 0 && n < len(s) {
		return s[n:], true
	}
	if len(s) > 5 && strings.EqualFold(s[:5], "[fwd:") && s[len(s)-1] == ']' {
		return s[5 : len(s)-1], true
	}
	return s, false
}

func FuzzBaseSubject(f *testing.F) {
	for _, s := range []string{"[list] Re: [fwd: Re[2]: x (fwd)]", "re [a] : [b][c]", "Fw:\t\r\n  x", "[fwd:[fwd:]]", "\xff[\x00]: re:"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, subject string) {
		want, more := singleSpaces(subject), true
		for more {
			want, more = step(want)
		}
		base, _ := BaseSubject(subject)
		if base != want {
			t.Errorf("%q: got %q, want %q", subject, base, want)
		}
		if again, reply := BaseSubject(base); again != base || reply {
			t.Errorf("%q: the base subject %q has the base subject %q", subject, base, again)
		}
	})
}

// TestHostileSubjects shows that the time for a subject grows only with its length: otherwise these
// subjects would take hours.
func TestHostileSubjects(t *testing.T) {
	for _, s := range []string{"[a]", "[fwd:", "re[a]", "re:", "(fwd)", "[", "re  "} {
		if base, _ := BaseSubject(strings.Repeat(s, 1<<20)); len(base) > len(s)<<20 {
			t.Errorf("%q: the base subject is longer than the subject", s)
		}
	}
}
