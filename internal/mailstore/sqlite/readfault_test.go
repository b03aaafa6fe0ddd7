package sqlite

import (
	"bytes"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	lib "modernc.org/sqlite/lib"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Every read fails at its first attempt, from the start on, and nobody notices.
func TestEachReadFailsOnce(t *testing.T) {
	t.Parallel()
	type place struct {
		file string
		at   int64
	}
	var failed sync.Map // the places whose repeat is due
	var failures atomic.Int32
	v := newVFS(t, nil, nil)
	v.failsRead = func(file string, at int64) bool {
		_, isRepeat := failed.LoadAndDelete(place{file, at})
		if !isRepeat {
			failed.Store(place{file, at}, true)
			failures.Add(1)
		}
		return !isRepeat
	}
	s := open(t, Options{VFS: v.name, NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	for n := range 5 {
		want := mail(n, 30_000)
		uid := add(t, s, inbox, want)
		if !bytes.Equal(body(t, s, inbox, uid), want) {
			t.Errorf("message %d differs", uid)
		}
	}
	if list := check(t, s, false); len(list) > 0 || failures.Load() == 0 {
		t.Errorf("after %d failed reads: %+v", failures.Load(), list)
	}
}

// storeWithFeed returns a closed store, and the offset of the first page of its feed.
func storeWithFeed(t *testing.T) (dir string, inbox mailbox.ID, feedPage int64) {
	s := open(t, Options{})
	_, inbox = account(t, s, "ada")
	add(t, s, inbox, mail(1, 100))
	feedPage, err := s.readOne(t.Context(), "find feed", func(c *sqlite3.Conn) (int64, error) {
		return integer(c, `SELECT (rootpage - 1) * page_size FROM sqlite_schema, pragma_page_size WHERE name = 'feed'`)
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return s.o.Dir, inbox, feedPage
}

// Read errors count as damage only while they last, even if no request comes.
func TestReadErrorsWhileReconnecting(t *testing.T) {
	t.Parallel()
	dir, inbox, feedPage := storeWithFeed(t)
	var failing atomic.Bool
	v := newVFS(t, func(op fileOp) int32 {
		if failing.Load() && op.kind == "sync" {
			return lib.SQLITE_IOERR_FSYNC
		}
		return 0
	}, nil)
	v.failsRead = func(file string, at int64) bool {
		return failing.Load() && (file != databaseName || at == feedPage)
	}
	s := open(t, Options{Dir: dir, VFS: v.name, NoMaintenance: true})
	d := receive(t, s, mail(2, 100))
	defer d.Discard()
	failing.Store(true)
	if stored, _ := appendMany(t, s, inbox, d, 1); stored != 0 {
		t.Error("an append was acknowledged on a broken disk")
	}
	if err := s.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "docs/guides/damaged-store.md") {
		t.Errorf("while reads fail: %v", err)
	}
	failing.Store(false)
	waitFor(t, func() bool { return s.Ready(t.Context()) == nil })
	add(t, s, inbox, mail(3, 100))
}

func TestReadErrorsPassAtStart(t *testing.T) {
	t.Parallel()
	dir, inbox, feedPage := storeWithFeed(t)
	var reads atomic.Int32
	v := newVFS(t, nil, nil)
	v.failsRead = func(file string, at int64) bool {
		return file == databaseName && at == feedPage && reads.Add(1) <= 2
	}
	s := open(t, Options{Dir: dir, VFS: v.name, NoMaintenance: true})
	add(t, s, inbox, mail(2, 100))
}
