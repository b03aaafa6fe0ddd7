package transfer

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// filesRead returns the number of a Maildir's files that the next import into INBOX would read.
func filesRead(t *testing.T, s *memStore, journals, path string) (read int) {
	t.Helper()
	source, err := Open(t.Context(), path, Options{})
	if err != nil {
		t.Fatal(err)
	}
	journal, err := OpenJournal(journals, s.Account(), source.Path, false)
	if err != nil {
		t.Fatal(err)
	}
	defer journal.Close()
	folder := source.Folders[0]
	journal.addFiles(folder.imported, s.named("INBOX").ID)
	for item, err := range folder.Items {
		if err != nil {
			t.Fatal(err)
		}
		if item.Size > 0 {
			read++
		}
	}
	return read
}

func TestRepeatedImportReadsOnlyChangedFiles(t *testing.T) {
	const first = "cur/1.host:2,"
	for name, c := range map[string]struct {
		change         func(t *testing.T, path, journals string)
		read, imported int
	}{
		"no change": {change: func(*testing.T, string, string) {}},
		"a new file": {read: 1, imported: 1, change: func(t *testing.T, path, _ string) {
			writeFiles(t, path, map[string]string{"new/3.host": "Subject: 3\n\n"})
		}},
		"other flags": {read: 1, change: func(t *testing.T, path, _ string) {
			before := stampOf(filepath.Join(path, first))
			name := filepath.Join(path, first)
			testwait.Until(t, "the file system's clock has advanced", func() bool {
				err := os.Rename(name, name+"S")
				name += "S"
				return err != nil || stampOf(name) != before
			})
		}},
		"another message with the same name, size and date": {read: 1, imported: 1, change: func(t *testing.T, path, _ string) {
			before := stampOf(filepath.Join(path, first))
			testwait.Until(t, "the file system's clock has advanced", func() bool {
				writeFiles(t, path, map[string]string{first: "Subject: 9\n\n"})
				return stampOf(filepath.Join(path, first)) != before
			})
		}},
		"a journal without stamps": {read: 2, change: func(t *testing.T, _, journals string) {
			files, _ := filepath.Glob(filepath.Join(journals, "*.journal"))
			text, err := os.ReadFile(files[0])
			if err == nil {
				err = os.WriteFile(files[0], regexp.MustCompile(`,"f":\[.*?\]`).ReplaceAll(text, nil), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s, path, journals := newMemStore(t), t.TempDir(), t.TempDir()
			writeFiles(t, path, map[string]string{first: "Subject: 1\n\n", "new/2.host": "Subject: 2\n\n"})
			if _, _, err := importFrom(t, s, journals, path, Options{}); err != nil {
				t.Fatal(err)
			}
			c.change(t, path, journals)
			if read := filesRead(t, s, journals, path); read != c.read {
				t.Errorf("%d files are read, want %d", read, c.read)
			}
			result, _, err := importFrom(t, s, journals, path, Options{})
			if err != nil || result.Messages != c.imported {
				t.Errorf("%+v, %v, want %d new messages", result, err, c.imported)
			}
			if read := filesRead(t, s, journals, path); read != 0 {
				t.Errorf("%d files are read once more", read)
			}
		})
	}
}
