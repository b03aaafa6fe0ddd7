package transfer

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/starling-mail/starling/mailbox"
)

// TestDovecotACL: the first import gives others their rights, in Dovecot's forms. The report names the
// rights that cannot be imported.
func TestDovecotACL(t *testing.T) {
	folder := t.TempDir()
	writeFiles(t, folder, map[string]string{
		"cur/1.a:2,": "Subject: 1\n\n", "dovecot-acl": "owner lrwstipekxa\nuser=bob@example.org lrws\r\nanyone lr\n\n",
		".Work/cur/1.a:2,": "Subject: 2\n\n", ".Work/dovecot-acl": "\"user=ann lee\" :lookup read\nuser=gone l\ngroup=sales lr\n-user=eve w\n",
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
		if err := report.Write(&b); err != nil || !strings.Contains(b.String(), "lr of group=sales (only the old server knows this identifier): .Work/dovecot-acl\n") {
			t.Errorf("%s%v", b.String(), err)
		}
	}
}

// aclFiles has the grants of each file.
var aclFiles = map[string]string{
	"# comment\nanonymous lr\nowner l\n-owner r\n":    "anyone lr",
	"authenticated \tl :read,write\n":                 "authenticated lrw",
	"anyone lr\nuser=bob l\nuser=bob r\n":             "anyone lr, bob lr",
	"anyone lr\nuser=bob\n":                           "",
	"anyone lr\n-user=bob :read,write\n":              "anyone l",
	"anyone lr\n-user=bob w\n-user=bob s\n":           "",
	"user=bob lr\ngroup-override=guests l\n":          "bob l",
	`"user=a \"b\" c" lr`:                             `a "b" c lr`,
	"user=anyone lr\nuser=authenticated lr\nuser= lr": "",
	"user=$team lr\nuser=@example.org lr\nuser=-x lr": "",
	"anyone lr\nuser=anyone l\n":                      "anyone l",

	// Invalid lines.
	"anyone lr\n-user=bob r7\n":  "",
	"anyone lr\nuser=bob lrc\n":  "",
	"anyone lr\nbob lr\n":        "",
	"anyone lr\nuser lr\n":       "",
	"anyone lr\n user=bob lr\n":  "",
	"anyone lr\n\"user=bob lr\n": "",
	"anyone lr\n\"user=bob\"lr":  "",
	"anyone lr\nowner 7\n":       "",
}

func TestReadACL(t *testing.T) {
	for file, want := range aclFiles {
		grants, leftOut, err := readACL(strings.NewReader(file))
		if err != nil || describe(grants) != want || want == "" && len(leftOut) == 0 {
			t.Errorf("%q: got %q without %q, %v; want %q", file, describe(grants), leftOut, err, want)
		}
	}
}

// TestReadACLInPart: the rest of the file may have exceptions.
func TestReadACLInPart(t *testing.T) {
	file := io.MultiReader(strings.NewReader("anyone lr\n"), iotest.ErrReader(errors.New("bad disk")))
	grants, _, err := readACL(file)
	if grants != nil || err == nil {
		t.Errorf("got %v, %v", grants, err)
	}
}

func FuzzReadACL(f *testing.F) {
	for file := range aclFiles {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file string) {
		grants, _, _ := readACL(strings.NewReader(file))
		for _, g := range grants {
			if g.Who == "" || g.Rights == 0 || mailbox.IsGroup(g.Who) && g.Who != mailbox.Anyone {
				t.Errorf("got %+v", g)
			}
		}
	})
}
