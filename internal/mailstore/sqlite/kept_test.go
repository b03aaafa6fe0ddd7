package sqlite

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// expungeAll deletes n messages in the same steps as the command EXPUNGE.
func expungeAll(t testing.TB, s *Store, box mailbox.ID, n int) {
	t.Helper()
	for uids := range uidset.Chunks(imap.UIDSet{{Start: 1, Stop: imap.UID(n)}}, mailstore.ChunkSize) {
		if _, err := s.UpdateFlags(context.Background(), box, uids, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Expunge(context.Background(), box, uids); err != nil {
			t.Fatal(err)
		}
	}
}

// TestKeptOnFullDisk: kept messages make room for new mail.
func TestKeptOnFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("starling", dir, "tmpfs", 0, "size=16m"); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	s := open(t, Options{Dir: filepath.Join(dir, "store"), Uncompress: true, DeletedRetention: time.Hour})
	a, inbox := account(t, s, "ada")
	fill := func(most int) (n int) {
		t.Helper()
		for ; n < most; n += 10 {
			var list []mailstore.Incoming
			for i := range 10 {
				list = append(list, mailstore.Incoming{Draft: receive(t, s, mail(n+i, 50_000))})
			}
			_, err := s.Append(t.Context(), inbox, list)
			for _, m := range list {
				m.Draft.Discard()
			}
			if mailbox.KindOf(err) == mailbox.Limit {
				return n
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		return n
	}
	const deleted = 60
	if n := fill(deleted); n < deleted {
		t.Fatalf("only %d messages fit", n)
	}
	expungeAll(t, s, inbox, deleted)
	stored := fill(10_000)
	for range 5 { // each run of maintenance deletes some kept messages
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		stored += fill(10_000)
	}
	q, err := s.Quota(t.Context(), a)
	if err != nil || int(q.Usage.Messages) != stored {
		t.Errorf("quota: %+v, %v; %d messages were stored", q, err, stored)
	}
	if kept, err := mailstore.KeptUsage(t.Context(), s, a); err != nil || kept.Messages > 0 {
		t.Errorf("%d messages are still kept, %v", kept.Messages, err)
	}
	if stored < deleted*3/2 {
		t.Errorf("only %d new messages fit", stored)
	}
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("check: %+v", list)
	}
}

// TestLogOnFullDisk: a long read lets SQLite's log grow. New mail must be refused while the database
// file can still take the log's pages. Otherwise no mail could be deleted any more.
func TestLogOnFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("starling", dir, "tmpfs", 0, "size=16m"); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	s := open(t, Options{Dir: filepath.Join(dir, "store"), Uncompress: true, Reserve: defaults.StoreReserve})
	_, inbox := account(t, s, "ada")
	stored := 0
	err := s.read(t.Context(), "test", func(c *sqlite3.Conn) error {
		return rows(c, `SELECT 1 FROM store`, func(*sqlite3.Stmt) error {
			for ; ; stored++ {
				d := receive(t, s, mail(stored, 50_000))
				_, err := s.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: d}})
				if d.Discard(); err != nil {
					return err
				}
			}
		})
	})
	if mailbox.KindOf(err) != mailbox.Limit || stored < 100 {
		t.Fatalf("after %d messages: %v", stored, err)
	}
	expungeAll(t, s, inbox, stored)
	if err := s.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	add(t, s, inbox, mail(0, 50_000))
}

// TestCheckKept: a check corrects the recorded number of kept messages.
func TestCheckKept(t *testing.T) {
	t.Parallel()
	s := open(t, Options{DeletedRetention: time.Hour})
	a, inbox := account(t, s, "ada")
	for n := range 3 {
		add(t, s, inbox, mail(n, 1000))
	}
	expungeAll(t, s, inbox, 2)
	if err := s.exec(t.Context(), "test", `UPDATE kept SET messages = 7, size = 1`); err != nil {
		t.Fatal(err)
	}
	if list := check(t, s, true); len(list) != 1 || !list[0].Repaired {
		t.Errorf("check: %+v", list)
	}
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("check after the repair: %+v", list)
	}
	if kept, err := mailstore.KeptUsage(t.Context(), s, a); err != nil || kept.Messages != 2 || kept.Storage < 2000 {
		t.Errorf("kept: %+v, %v", kept, err)
	}
}

// BenchmarkExpunge deletes 10,000 messages of 4 KB, with and without keeping them.
func BenchmarkExpunge(b *testing.B) {
	const n = 10_000
	all := imap.UIDSet{{Start: 1, Stop: n}}
	for _, retention := range []time.Duration{0, time.Hour} {
		b.Run(fmt.Sprintf("kept=%v", retention > 0), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				s, inbox := filled(b, n, 4000)
				s.o.DeletedRetention = retention
				if _, err := s.UpdateFlags(b.Context(), inbox, all, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
				for uids := range uidset.Chunks(all, mailstore.ChunkSize) {
					if _, err := s.Expunge(mailstore.WithActor(b.Context(), "ada@example.org from 192.0.2.7 (Thunderbird 140.2.0)"), inbox, uids); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
