package transfer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
)

// importWith imports a source that is already open.
func importWith(t *testing.T, s *memStore, source *Source, journals string, again bool, w Watcher) Result {
	t.Helper()
	j, err := OpenJournal(journals, s.account, source.Path, again)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	result, err := Import(t.Context(), s, source, j, w)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func openFiles(t *testing.T, files map[string]string, o Options) *Source {
	t.Helper()
	folder := t.TempDir()
	writeFiles(t, folder, files)
	source, err := Open(t.Context(), folder, o)
	if err != nil {
		t.Fatal(err)
	}
	return source
}

func TestMaildirInUse(t *testing.T) {
	for _, c := range []struct {
		name, from, to string
		want           Result
	}{
		{"new to cur", "new/2.b", "cur/2.b:2,S", Result{Folders: 1, Messages: 2}},
		{"flags", "cur/1.a:2,", "cur/1.a:2,S", Result{Folders: 1, Messages: 2}},
		{"not listed", "tmp/3.c", "cur/3.c:2,S", Result{Folders: 1, Messages: 3}},
		{"gone", "new/2.b", "tmp/2.b", Result{Folders: 1, Messages: 1, Failed: 1}},
	} {
		files := map[string]string{"cur/1.a:2,": emlText + "a\n\n", "new/2.b": emlText + "b\n\n", "tmp/3.c": emlText + "c\n\n"}
		source := openFiles(t, files, Options{})
		if err := os.Rename(filepath.Join(source.Path, c.from), filepath.Join(source.Path, c.to)); err != nil {
			t.Fatal(err)
		}
		s := newMemStore(t)
		got := importWith(t, s, source, t.TempDir(), false, Watcher{})
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
		for _, m := range s.named("INBOX").messages {
			wasMoved := m.body == strings.ReplaceAll(files[c.from], "\n", "\r\n")
			if m.Flags.Has(imap.FlagSeen) != wasMoved {
				t.Errorf("%s: %q has the flags %v", c.name, m.body, m.Flags.List())
			}
		}
	}
}

// TestOrderOfMaildir: listed messages keep their UIDs. The others follow by name, also one whose UID is taken.
func TestOrderOfMaildir(t *testing.T) {
	for names, want := range map[string]string{
		"cur/a:2, new/b cur/x:2, new/y cur/y:2,S": "3 new/y | 5 cur/x:2, | 10 cur/y:2,S | 11 cur/a:2, | 12 new/b",
		"new/y cur/y:2,F cur/y:2,S cur/x:2,":      "3 new/y | 5 cur/x:2, | 10 cur/y:2,F | 11 cur/y:2,S",
		"new/x cur/x:2,S":                         "5 new/x | 10 cur/x:2,S",
	} {
		files := map[string]string{uidListFile: "3 V7 N10\n3 :y\n5 :x\n"}
		for name := range strings.FieldsSeq(names) {
			files[name] = "Subject: " + name + "\n\n"
		}
		s := newMemStore(t)
		importWith(t, s, openFiles(t, files, Options{}), t.TempDir(), false, Watcher{})
		var got []string
		for _, m := range s.named("INBOX").messages {
			got = append(got, fmt.Sprint(m.UID, " ", strings.Fields(m.body)[1]))
		}
		if strings.Join(got, " | ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}

// TestLinkedMessage: some servers and search tools keep messages as symbolic links.
func TestLinkedMessage(t *testing.T) {
	folder := t.TempDir()
	writeFiles(t, folder, map[string]string{"cur/1.a:2,": "Subject: a\n\n", "tmp/b": "Subject: b\n\n"})
	if err := os.Symlink("../tmp/b", filepath.Join(folder, "cur/2.b:2,")); err != nil {
		t.Fatal(err)
	}
	if got, _, err := importFrom(t, newMemStore(t), t.TempDir(), folder, Options{}); err != nil || got.Messages != 2 {
		t.Errorf("got %+v, %v", got, err)
	}
}

// TestMessageRenamedAfterSecondListing: the listing that has found one message is outdated for the next.
func TestMessageRenamedAfterSecondListing(t *testing.T) {
	source := openFiles(t, map[string]string{"cur/1.a:2,": "Subject: a\n\n", "cur/2.b:2,": "Subject: b\n\n"}, Options{})
	markSeen := func(name string) {
		path := filepath.Join(source.Path, name)
		if err := os.Rename(path, path+"S"); err != nil {
			t.Fatal(err)
		}
	}
	markSeen("cur/1.a:2,")
	read := 0
	for item, err := range source.Folders[0].Items {
		if err != nil || !item.Flags.Has(imap.FlagSeen) {
			t.Fatalf("message %d: flags %v, %v", read, item.Flags.List(), err)
		}
		if read++; read == 1 {
			markSeen("cur/2.b:2,")
		}
	}
	if read != 2 {
		t.Errorf("got %d messages, want 2", read)
	}
}

func TestLargeMessageRenamedBeforeSecondReading(t *testing.T) {
	source := openFiles(t, map[string]string{"cur/1.a:2,": emlText + "a\n\n" + strings.Repeat("x", maxInMemory)}, Options{})
	read := 0
	for item, err := range source.Folders[0].Items {
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(source.Path, "cur/1.a:2,"), filepath.Join(source.Path, "cur/1.a:2,S")); err != nil {
			t.Fatal(err)
		}
		body, err := item.body()
		if err != nil {
			t.Fatal(err)
		}
		body.Close()
		read++
	}
	if read != 1 {
		t.Errorf("got %d messages, want 1", read)
	}
}

func TestReplacedColon(t *testing.T) {
	const base = "1700000000.M1.my_host,S=80"
	for _, mark := range []string{":", ";", "!", "_", "-", " ", "：", "\uf03a", "%3A", "%3a"} {
		for _, want := range []string{"", "S", "FRSab"} {
			if got, letters := cutInfo(base + mark + "2," + want); got != base || letters != want {
				t.Errorf("%q before %q: got %q and %q", mark, want, got, letters)
			}
		}
	}
	for _, name := range []string{"1.M1.host_2,S=80", "1.M1.host_2,S=80,W=85", "1.M1.host2,S", "1.M1.host,S=2,"} {
		if got, letters := cutInfo(name); got != name || letters != "" {
			t.Errorf("%s has no flags, but got %q and %q", name, got, letters)
		}
	}
}

// Earlier releases took "_2,S" for a part of the base. Their messages stay deleted.
func TestJournalWithReplacedColon(t *testing.T) {
	s, journals := newMemStore(t), t.TempDir()
	source := openFiles(t, map[string]string{"cur/1.a_2,S": "Subject: a\n\n"}, Options{})
	j, err := OpenJournal(journals, s.account, source.Path, false)
	if err != nil {
		t.Fatal(err)
	}
	box := s.named("INBOX").ID
	in := intent{Box: box.String(), Next: 1, Items: []intentEntry{{Key: "1.a_2,S/" + sumOf("Subject: a\r\n\r\n")}}}
	for _, err := range []error{j.intend(t.Context(), in), j.finish(box, in, true), j.Close()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := importWith(t, s, source, journals, false, Watcher{}); got != (Result{Folders: 1, Known: 1}) {
		t.Errorf("got %+v", got)
	}
}
