package sqlite

import (
	iofs "io/fs"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
)

// A listedFiles is a file system for blobs. It calls the function then after a blob was listed.
type listedFiles struct {
	fs.Files
	then func()
}

func (f *listedFiles) ReadDir(name string) ([]iofs.DirEntry, error) {
	list, err := f.Files.ReadDir(name)
	for i, e := range list {
		list[i] = listedEntry{e, f.then}
	}
	return list, err
}

type listedEntry struct {
	iofs.DirEntry
	then func()
}

func (e listedEntry) Info() (iofs.FileInfo, error) {
	info, err := e.DirEntry.Info()
	e.then()
	return info, err
}

// TestCheckDeleted lets maintenance delete the blob of an expunged message immediately after Check
// has listed it. Check must not report this blob, and a repair must not fail.
func TestCheckDeleted(t *testing.T) {
	t.Parallel()
	for _, repair := range []bool{false, true} {
		os, err := fs.OS(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		files := &listedFiles{os, func() {}}
		s := open(t, Options{Files: files, Inline: 1000})
		_, inbox := account(t, s, "ada")
		s.stop()
		s.tasks.Wait()
		add(t, s, inbox, mail(1, 20_000), imap.FlagDeleted)
		if _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 1}}); err != nil {
			t.Fatal(err)
		}
		files.then = sync.OnceFunc(func() {
			if err := s.Maintain(t.Context()); err != nil {
				t.Error(err)
			}
		})
		if err := s.Check(t.Context(), mailstore.CheckOptions{Repair: repair}, func(f mailstore.Finding) {
			t.Errorf("repair %v: %+v", repair, f)
		}); err != nil {
			t.Errorf("repair %v: %v", repair, err)
		}
	}
}
