package sqlite

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestDiskFull fills a real file system, with inline bodies and with blobs. Messages without room
// must get a temporary error, and reading must still work. Writing must work again when there is
// space.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"inline": 20_000, "blobs": 200_000} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := syscall.Mount("starling", dir, "tmpfs", 0, "size=8m"); err != nil {
				t.Skipf("cannot mount a small file system here: %v", err)
			}
			defer syscall.Unmount(dir, syscall.MNT_DETACH)
			ballast := filepath.Join(dir, "ballast")
			if err := os.WriteFile(ballast, make([]byte, 2<<20), 0o600); err != nil {
				t.Fatal(err)
			}
			s := open(t, Options{Dir: filepath.Join(dir, "store"), Uncompress: true, Reserve: defaults.StoreReserve})
			_, inbox := account(t, s, "ada")
			m := mail(1, size)
			fill := func() (n int, err error) {
				for ; n < 1000; n++ {
					d, err := s.Receive(context.Background(), bytes.NewReader(m), 1<<20)
					if err == nil {
						_, err = s.Append(context.Background(), inbox, []mailstore.Incoming{{Draft: d}})
						d.Discard()
					}
					if err != nil {
						return n, err
					}
				}
				return n, nil
			}
			stored, err := fill()
			if mailbox.KindOf(err) != mailbox.Limit {
				t.Fatalf("after %d messages: %v, want kind Limit", stored, err)
			}
			if stored < 5 {
				t.Errorf("the disk was full after %d messages", stored)
			}
			for range 3 {
				n, err := fill()
				if mailbox.KindOf(err) != mailbox.Limit {
					t.Fatalf("on a full disk: %v", err)
				}
				stored += n
			}
			snap, err := s.Snapshot(t.Context(), inbox)
			if err != nil || int(snap.Counts.Messages) != stored {
				t.Errorf("on a full disk: %v, %v; %d were stored", snap, err, stored)
			}
			if got := body(t, s, inbox, 1); !bytes.Equal(got, m) {
				t.Errorf("body on a full disk: %d bytes", len(got))
			}
			if s.Trouble() == "" || s.Ready(t.Context()) != nil {
				t.Errorf("trouble %q, ready %v", s.Trouble(), s.Ready(t.Context()))
			}
			if err := os.Remove(ballast); err != nil {
				t.Fatal(err)
			}
			n := 0
			waitFor(t, func() bool { more, _ := fill(); n += more; return n > 5 })
			if list := check(t, s, false); len(list) > 0 {
				t.Errorf("check: %+v", list)
			}
			if err := s.Close(); err != nil {
				t.Errorf("close: %v", err)
			}
		})
	}
}

// TestExpungeOnFullDisk fills a disk to the last byte. It must still be possible to flag, move and
// remove messages, also many together and after a restart. New messages must use the freed space,
// although the database file does not shrink.
func TestExpungeOnFullDisk(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("writes for long under the race detector, in one goroutine")
	}
	dir := t.TempDir()
	if err := syscall.Mount("starling", dir, "tmpfs", 0, "size=96m"); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	o := Options{Dir: filepath.Join(dir, "store"), Uncompress: true, Reserve: defaults.StoreReserve}
	s := open(t, o)
	a, inbox := account(t, s, "ada")
	trash, err := s.Create(t.Context(), a, "Trash", nil)
	if err != nil {
		t.Fatal(err)
	}
	stored := 0
	content := mail(1, 50_000)
	fill := func() (err error) {
		for err == nil {
			var d mailstore.Draft
			if d, err = s.Receive(t.Context(), bytes.NewReader(content), 1<<20); err != nil {
				return err
			}
			if _, err = s.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: d}}); err == nil {
				stored++
			}
			d.Discard()
		}
		return err
	}
	if err := fill(); mailbox.KindOf(err) != mailbox.Limit {
		t.Fatalf("after %d messages: %v", stored, err)
	}
	// Other programs fill the disk, except for the reserve.
	other, err := os.Create(filepath.Join(dir, "other"))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	s.wal.mu.Lock() // no checkpoint may use the free space meanwhile
	free, _, err := diskSpace(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Truncate(max(free-3<<20, 0)); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Fallocate(int(other.Fd()), 0, 0, max(free-3<<20, 1)); err != nil {
		t.Fatal(err)
	}
	s.wal.mu.Unlock()
	remove := func(from, to int) {
		t.Helper()
		for uid := from; uid < to; uid += 10 {
			uids := imap.UIDSet{{Start: imap.UID(uid), Stop: imap.UID(uid + 9)}}
			out, err := s.Move(t.Context(), inbox, trash.ID, uids)
			if err != nil {
				t.Fatalf("move: %v", err)
			}
			if _, err := s.UpdateFlags(t.Context(), trash.ID, out.Dest, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
				t.Fatalf("flag: %v", err)
			}
			if _, err := s.Expunge(t.Context(), trash.ID, out.Dest); err != nil {
				t.Fatalf("expunge: %v", err)
			}
		}
	}
	half := stored / 20 * 10
	remove(1, half)
	if err := s.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	s = open(t, o)
	remove(half+1, stored-10)
	before := stored
	fillAgain := func() {
		t.Helper()
		if err := fill(); mailbox.KindOf(err) != mailbox.Limit {
			t.Fatalf("after %d new messages: %v", stored-before, err)
		}
	}
	// During a read, SQLite cannot use its log from the beginning, and on this disk the log cannot
	// grow. Mail is then refused, but only until the read ends.
	err = s.read(t.Context(), "test", func(c *sqlite3.Conn) error {
		_, err := row(c, "SELECT count(*) FROM sqlite_schema", func(*sqlite3.Stmt) { fillAgain() })
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	// The maintenance of the opened store may still be reading.
	testwait.Until(t, "100 new messages in the freed space", func() bool {
		fillAgain()
		return stored >= before+100
	})
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("check: %+v", list)
	}
}
