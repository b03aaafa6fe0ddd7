package imapserver

import (
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestRenumberThreads(t *testing.T) {
	uids, numbers := []imap.UID{10, 20, 30, 40}, []uint32{1, 2, 4, 5}
	for threads, want := range map[string]string{
		" (10)(20 (30)(40))":  " (1)(2 (4)(5))",
		" ((40)(10)) (30 20)": " ((5)(1)) (4 2)",
		" (20)":               " (2)",
		// The caller must compute the threads instead.
		"":                "",
		" (10)(15)":       "",
		" (10)(50)":       "",
		" (10 10)":        "",
		" (4294967306)":   "",
		" (10":            "",
		" ((10)":          "",
		" (10))":          "",
		" (10)()":         "",
		" 10 (20)":        "",
		" (10) {3}":       "",
		" (10)\r\n* BYE ": "",
	} {
		if got := renumberThreads([]byte(threads), uids, numbers); string(got) != want || (got == nil) != (want == "") {
			t.Errorf("%q became %q, want %q", threads, got, want)
		}
	}
}
