package sqlite

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestReplacedFiles replaces files under an open store. It must accept no mail, and must not damage
// the database that the next start finds.
func TestReplacedFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replace func(path string, older []byte) error
		left    int // messages after a restart
	}{
		"renamed over": {left: 1, replace: func(path string, older []byte) error {
			if err := os.WriteFile(path+".new", older, 0o600); err != nil {
				return err
			}
			return os.Rename(path+".new", path)
		}},
		"copied over": {left: 1, replace: func(path string, older []byte) error { return os.WriteFile(path, older, 0o600) }},
		"blobs replaced": {left: 21, replace: func(path string, _ []byte) error {
			blobs := filepath.Join(filepath.Dir(path), blobsName)
			if err := os.Rename(blobs, blobs+".old"); err != nil {
				return err
			}
			return os.CopyFS(blobs, os.DirFS(blobs+".old"))
		}},
		"log deleted": {left: 21, replace: func(path string, _ []byte) error { return os.Remove(path + "-wal") }},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Dir: dirWithSchema(t), NoMaintenance: true}
			s := open(t, o)
			_, inbox := account(t, s, "ada")
			addLarge(t, s, inbox, 1, 1)
			older := closedDatabase(t, s)
			s = open(t, o)
			addLarge(t, s, inbox, 2, 20)
			noError(t, s.Close())
			s = open(t, o)
			addLarge(t, s, inbox, 21, 21) // only in the log

			noError(t, c.replace(s.path, older))
			d := receive(t, s, mail(22, 100))
			_, err := s.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: d}})
			d.Discard()
			if mailbox.KindOf(err) != mailbox.Unavailable || s.Ready(t.Context()) == nil {
				t.Errorf("append: %v; ready: %v", err, s.Ready(t.Context()))
			}
			if found := fmt.Sprint(check(t, s, false)); !strings.Contains(found, "while the store was open") {
				t.Errorf("the check has not noticed it: %s", found)
			}
			noError(t, s.Close())

			s = open(t, o)
			if got := messages(t, s, inbox); len(got) != c.left {
				t.Errorf("%d messages, want %d", len(got), c.left)
			}
			if found := check(t, s, false); len(found) > 0 {
				t.Errorf("check: %+v", found)
			}
		})
	}
}

// TestMovedBlobsAreNoDamage: SEARCH would leave out a damaged message.
func TestMovedBlobsAreNoDamage(t *testing.T) {
	t.Parallel()
	dir := dirWithSchema(t)
	s := open(t, Options{Dir: dir, Inline: 1000, NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	addLarge(t, s, inbox, 1, 1)
	blobs := filepath.Join(dir, blobsName)
	noError(t, os.RemoveAll(blobs)) // as by a move to another disk
	if _, err := s.Body(t.Context(), inbox, 1); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("without the folder: %v", err)
	}
}

// TestFolderMovedAndBack checks that the store continues when its directory is back.
func TestFolderMovedAndBack(t *testing.T) {
	t.Parallel()
	s := open(t, Options{NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	noError(t, os.Rename(s.o.Dir, s.o.Dir+".away"))
	if _, err := s.AddUser(t.Context(), mailbox.User{Name: "bob"}, nil); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("a write without the folder: %v", err)
	}
	noError(t, os.Rename(s.o.Dir+".away", s.o.Dir))
	addLarge(t, s, inbox, 1, 1)
	noError(t, s.Ready(t.Context()))
}
