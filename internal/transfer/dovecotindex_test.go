package transfer

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/google/go-cmp/cmp"
)

// withDovecotIndex returns the files of a Maildir with 30 keywords. Dovecot 2.3.19 has written the
// index files, which are in testdata.
func withDovecotIndex(t *testing.T, indexes ...string) map[string]string {
	files := map[string]string{
		"cur/1.a:2,abcdefghij": "Subject: 1\n\n", "cur/1.b:2,d": "Subject: 2\n\n", "cur/1.c:2,uvwxyz": "Subject: 3\n\n",
		uidListFile: "3 V1798054912 N4\n1 :1.a\n2 :1.b\n3 :1.c\n",
	}
	for _, name := range append(indexes, keywordsFile) {
		text, err := os.ReadFile(filepath.Join("testdata", "dovecot", name))
		if err != nil {
			t.Fatal(err)
		}
		files[filepath.Base(name)] = string(text)
	}
	return files
}

// TestManyKeywords imports a Maildir with more than 26 keywords. File names have letters for the
// first 26, and the others are only in Dovecot's index.
func TestManyKeywords(t *testing.T) {
	for _, c := range []struct {
		indexes []string
		want    []string
	}{
		{[]string{"log/dovecot.index.log"}, []string{
			"INBOX [k0 k1 k2 k27 k3 k4 k5 k6 k7 k8 k9 later] 1 2021-03-04", "INBOX [k20 k21 k22 k23 k24 k25 k26 k27 k29] 3 2021-03-04", "INBOX [k26 k3] 2 2021-03-04",
		}},
		{[]string{"index/dovecot.index", "index/dovecot.index.log"}, []string{
			"INBOX [k0 k1 k2 k28 k3 k4 k5 k6 k7 k8 k9 later newest] 1 2021-03-04", "INBOX [k20 k21 k22 k23 k24 k25 k26 k27 k29] 3 2021-03-04",
			"INBOX [k26 k28 k3 newest] 2 2021-03-04",
		}},
	} {
		got, report, warnings := imported(t, withDovecotIndex(t, c.indexes...), Options{})
		if diff := cmp.Diff(c.want, got); diff != "" || !report.Complete() || len(warnings) > 0 {
			t.Errorf("%q: %+v %q\n%s", c.indexes, report, warnings, diff)
		}
	}
}

// TestLostKeywords checks the warning if further keywords cannot be read.
func TestLostKeywords(t *testing.T) {
	state, log := "index/dovecot.index", "index/dovecot.index.log"
	for _, c := range []struct {
		cause   string
		indexes []string
		change  func(map[string]string)
	}{
		{"not in the Maildir", nil, func(map[string]string) {}},
		{"not in the Maildir", []string{state}, func(map[string]string) {}},
		{"unknown format", []string{state, log}, func(f map[string]string) { f[dovecotIndexFile] = "x" }},
		{"unknown format", []string{state, log}, func(f map[string]string) { f[dovecotLogFile] = "" }},
		{"another state", []string{state, log}, func(f map[string]string) {
			f[uidListFile] = strings.Replace(f[uidListFile], "V1798054912", "V1798054913", 1)
		}},
		{"an earlier part", []string{log}, func(f map[string]string) {
			b := []byte(f[dovecotLogFile])
			b[12] = 1 // the number of the previous log
			f[dovecotLogFile] = string(b)
		}},
	} {
		files := withDovecotIndex(t, c.indexes...)
		c.change(files)
		got, report, warnings := imported(t, files, Options{})
		if len(got) != 3 || report.Complete() || len(warnings) != 1 || !strings.Contains(warnings[0], c.cause) || !strings.Contains(warnings[0], "--from") {
			t.Errorf("%s: %q %+v %q", c.cause, got, report, warnings)
		}
	}
}

// FuzzDovecotIndex checks that no index causes a panic or gives a message the same keyword twice.
func FuzzDovecotIndex(f *testing.F) {
	for _, folder := range []string{"log", "index"} {
		state, _ := os.ReadFile(filepath.Join("testdata/dovecot", folder, dovecotIndexFile)) // missing in log
		log, err := os.ReadFile(filepath.Join("testdata/dovecot", folder, dovecotLogFile))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(state, log)
	}
	f.Fuzz(func(t *testing.T, state, log []byte) {
		x := newDovecotIndex([]imap.UID{1, 2, 4})
		if err := x.readState(bytes.NewReader(state)); err != nil {
			x = newDovecotIndex([]imap.UID{1, 2, 4})
		}
		if err := x.readLog(bytes.NewReader(log)); err != nil {
			return
		}
		for _, words := range x.keywords {
			if sorted := slices.Sorted(slices.Values(words)); len(slices.Compact(sorted)) != len(words) {
				t.Errorf("%q", words)
			}
		}
	})
}
