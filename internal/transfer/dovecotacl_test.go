package transfer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestDovecotACL: the first import gives others their rights, in Dovecot's forms. The report names the
// rights that cannot be imported.
func TestDovecotACL(t *testing.T) {
	folder := t.TempDir()
	writeFiles(t, folder, map[string]string{
		"cur/1.a:2,": "Subject: 1\n\n", "dovecot-acl": "owner lrwstipekxa\nuser=bob@example.org lrws\r\nanyone lr\n\n",
		".Work/cur/1.a:2,": "Subject: 2\n\n", ".Work/dovecot-acl": "\"user=ann lee\" :lookup read\nuser=gone l\ngroup=sales lr\n-user=eve w\nuser=x 7\n",
	})
	source, err := Open(t.Context(), folder, Options{})
	if err != nil {
		t.Fatal(err)
	}
	s, journals := newMemStore(t), t.TempDir()
	for _, want := range [][]string{{"INBOX bob@example.org lrsw", "INBOX anyone lr", "Work ann lee lr"}, nil} {
		j, err := OpenJournal(journals, s.account, source.Path, false)
		if err != nil {
			t.Fatal(err)
		}
		var got, warnings []string
		var report Report
		watch := Watcher{Warn: func(text string) { warnings = append(warnings, text) }, Counted: func(c Count) { report = append(report, c) }, Share: func(box string, g Grant) error {
			if g.Who == "gone" {
				return errors.New("no such user")
			}
			got = append(got, fmt.Sprintf("%s %s %s", box, g.Who, g.Rights))
			return nil
		}}
		if _, err := Import(t.Context(), s, source, j, watch); err != nil {
			t.Fatal(err)
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
		first := want != nil
		if (len(warnings) == 1 && strings.Contains(warnings[0], "no such user")) != first || report.Complete() == first {
			t.Errorf("%q %+v", warnings, report)
		}
		var b strings.Builder
		if err := report.Write(&b); err != nil || !strings.Contains(b.String(), "(group=sales lr, -user=eve w, user=x 7): .Work/dovecot-acl\n") {
			t.Errorf("%s%v", b.String(), err)
		}
	}
}
