package sqlite

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// TestOutdatedBlobs: an older copy of the directory gets no blobs, but the loss of one blob stops
// nothing.
func TestOutdatedBlobs(t *testing.T) {
	for name, withRecord := range map[string]bool{"with record": true, "of an earlier version": false} {
		t.Run(name, func(t *testing.T) {
			s := open(t, Options{Inline: 1000, NoMaintenance: true})
			_, inbox := account(t, s, "ada")
			addLarge(t, s, inbox, 1, 2)
			noError(t, s.Close())
			folder, old := filepath.Join(s.o.Dir, blobsName), filepath.Join(t.TempDir(), blobsName)
			noError(t, os.CopyFS(old, os.DirFS(folder)))
			s = open(t, s.o)
			addLarge(t, s, inbox, 3, 4)
			noError(t, s.Close())
			noError(t, errors.Join(os.RemoveAll(folder), os.Rename(old, folder)))
			if !withRecord {
				noError(t, os.Remove(string(s.ownerFile())))
				subfolders, _ := filepath.Glob(filepath.Join(folder, "??"))
				for _, path := range subfolders {
					noError(t, os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour)))
				}
			}
			for range 2 { // a restart does not end it
				s = open(t, s.o)
				noError(t, s.Maintain(t.Context()))
				_, err := s.Receive(t.Context(), bytes.NewReader(mail(5, 5000)), 1<<20)
				if problems := cleanupProblems(s); mailbox.KindOf(err) != mailbox.Unavailable || !strings.Contains(problems, "lacks the newest") {
					t.Fatalf("got %v and %q, want deferred mail", err, problems)
				}
				noError(t, s.Close())
			}
			s = open(t, s.o)
			noError(t, s.ResumeCleanup(t.Context()))
			noError(t, s.Close())
			s = open(t, s.o)
			add(t, s, inbox, mail(5, 5000))
			if problems := cleanupProblems(s); problems != "" {
				t.Errorf("got %q after the confirmation", problems)
			}
		})
	}
	t.Run("lost before a crash", func(t *testing.T) {
		s := open(t, Options{Inline: 1000, NoMaintenance: true})
		_, inbox := account(t, s, "ada")
		addLarge(t, s, inbox, 1, 1)
		noError(t, s.exec(t.Context(), "age", `UPDATE messages SET saved = saved - 3600`))
		eachBlob(t, s, os.Remove)
		noError(t, s.Maintain(t.Context()))
		add(t, s, inbox, mail(2, 100))
		o, _ := crashed(t, s)
		noError(t, os.MkdirAll(filepath.Join(o.Dir, blobsName, "00"), 0o700))
		add(t, open(t, o), inbox, mail(3, 5000))
	})
}

func TestEmptiedDatabaseBesideBlobs(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Inline: 1000})
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 100_000))
	noError(t, s.Close())
	for _, content := range []string{"", "\n", "\r\n"} {
		noError(t, os.WriteFile(s.path, []byte(content), 0o600))
		if fresh, err := Open(t.Context(), s.o); err == nil {
			fresh.Close()
			t.Errorf("a new store has begun in a file with %q", content)
		}
	}
}
