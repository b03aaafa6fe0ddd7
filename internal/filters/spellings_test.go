package filters

import (
	"slices"
	"strings"
	"testing"
)

func TestSpellings(t *testing.T) {
	for written, want := range map[string][]string{
		"Bills":         {"Bills"},
		"Lists.go":      {"Lists.go", "Lists/go"},
		"INBOX.Bills":   {"INBOX.Bills", "INBOX/Bills", "Bills"},
		"inbox/Bills":   {"INBOX/Bills", "Bills"},
		"Shops/a.com":   {"Shops/a.com"},
		"B&APw-ro.2026": {"B&APw-ro.2026", "Büro.2026", "Büro/2026"},
	} {
		if got := Spellings(written); !slices.Equal(got, want) {
			t.Errorf("%q: got %q", written, got)
		}
	}
}

func TestNameToCreate(t *testing.T) {
	for _, c := range []struct{ written, existing, want string }{
		{"Lists.go", "INBOX Lists", "Lists/go"},
		{"Lists.rust", "INBOX Lists/go", "Lists/rust"},
		{"example.com", "INBOX Lists", "example.com"},
		{"INBOX.Bills", "INBOX", "Bills"},
		{"INBOX.Bills", "INBOX INBOX/Old", "INBOX/Bills"},
		{"INBOX.Lists.go", "INBOX Lists", "Lists/go"},
		{"INBOX/Bills", "INBOX", "INBOX/Bills"},
	} {
		if got := NameToCreate(c.written, strings.Fields(c.existing)); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
