package transfer

import (
	"slices"
	"strings"
	"testing"
)

// TestHomeFolder imports a directory that contains a Maildir++, for example a copy of a home directory.
// The names of Maildir++ folders begin with a dot, but they must not be skipped as hidden files.
func TestHomeFolder(t *testing.T) {
	got, report, warnings := imported(t, map[string]string{
		"Maildir/cur/1.a:2,": "Subject: 1\n\n", "Maildir/.Sent/cur/1.a:2,": "Subject: 2\n\n", "Maildir/.Work.2015/new/1.a": "Subject: 3\n\n",
		"Maildir/.imap/x": "x", "notes/.git/x": "x",
	}, Options{})
	want := []string{"Maildir [] 1 2021-03-04", "Maildir/Sent [] 2 2021-03-04", "Maildir/Work/2015 [] 3 2021-03-04"}
	if !slices.Equal(got, want) || !report.Complete() {
		t.Errorf("%q, want %q\n%s", got, want, strings.Join(warnings, "\n"))
	}
}
