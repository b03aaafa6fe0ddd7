package uidl

import (
	"strings"
	"testing"
)

func TestFormats(t *testing.T) {
	for text, want := range map[string]string{
		"%08Xu%08Xv":                   "000000ab6553f100",
		"%08Xv%08Xu":                   "6553f100000000ab",
		"UID%u-%v":                     "UID171-1700000000",
		"%v.%u%%u":                     "1700000000.171%u",
		strings.Repeat("a", 60) + "%u": strings.Repeat("a", 60) + "171",
	} {
		f, err := Parse(text)
		got := string(f.Append(nil, 171, 1_700_000_000))
		if err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestFaultyFormats(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "needs %u",
		"%v":                           "needs %u",
		"%%u":                          "needs %u",
		"%f":                           "the variables",
		"%u%":                          "the variables",
		"%{uid}":                       "the variables",
		"%u %v":                        "without spaces",
		"%ué":                          "ASCII",
		strings.Repeat("a", 61) + "%u": "longer",
	} {
		_, err := Parse(text)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
