package addresslist

import (
	"slices"
	"strings"
	"testing"
)

var lists = map[string]string{
	"":                                  "",
	" ,; ":                              "",
	"a@x,b@x":                           "a@x b@x",
	"a@x, b@x;c@x ;\td\r\n*@x,":         "a@x b@x c@x d *@x",
	"a@x，b@x、c@x\u00a0d@x":              "a@x b@x c@x d@x",
	`"a@x", "b@x"`:                      "a@x b@x",
	"<a@x>, b@x":                        "a@x b@x",
	"Lee, Bob <b@x>; Ann Roe < a@x >":   "b@x a@x",
	`"Lee, Bob (b@y)" <b@x>, c@x, d <>`: "b@x c@x",
	"a; b\nBob Lee <c@x>, d":            "a b c@x d",
	`a, "Bob" <b@x>`:                    "a b@x",
	"a, b@x, Bob <c@x>":                 "a b@x c@x",
	"o'neil@x mailto:a@x":               "o'neil@x mailto:a@x",
}

func TestSplit(t *testing.T) {
	for text, want := range lists {
		if got := Split(text); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%q: got %q, want %s", text, got, want)
		}
	}
}

func FuzzSplit(f *testing.F) {
	for text := range lists {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, name := range Split(text) {
			if name == "" || !strings.Contains(text, name) {
				t.Errorf("%q has no name %q", text, name)
			}
		}
	})
}

func TestCheck(t *testing.T) {
	for name := range strings.FieldsSeq("a a@x corp\\ann corp\\ann@x a.b+c@x-y.example *@x o'neil@x #c@x =1+1@x jörg@bücher.example a@my_host a@[192.0.2.1] a@[ipv6:::1]") {
		if err := Check(name); err != nil {
			t.Error(err)
		}
	}
	for name := range strings.FieldsSeq(`mailto:a@x smtp:a <a@x> a@x,b@x a@b@x a@x, a@x; a@x. a@.x a@x..y a@x/ (bob) "a"@x 'a@x'`) {
		if Check(name) == nil {
			t.Errorf("%s passes", name)
		}
	}
}
