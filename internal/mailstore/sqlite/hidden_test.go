package sqlite

import (
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestHiddenOriginals renames INBOX and deletes a mailbox before maintenance has removed the hidden
// originals of a large MOVE. All other messages must stay, with their bodies.
func TestHiddenOriginals(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, a, inbox, to := crowd(t, Options{Dir: dir}, 100)
	s.stop() // otherwise the maintenance at the start may remove the originals too soon
	s.tasks.Wait()
	move := func(from mailbox.ID, n int) {
		t.Helper()
		l := written(t, s, from, to, true, n)
		if err := s.writeFor(t.Context(), l.lock, l.op, func(t *tx) error {
			_, err := l.finish(t)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		s.boxLocks.end(l.lock)
	}
	move(inbox, 50)
	if err := s.Rename(t.Context(), a, mailbox.Inbox, "old"); err != nil {
		t.Fatal(err)
	}
	old, err := s.Lookup(t.Context(), a, "old")
	if err != nil {
		t.Fatal(err)
	}
	for _, box := range []mailbox.ID{inbox, old.ID} {
		if uid := add(t, s, box, mail(2, 500)); uid != 101 {
			t.Errorf("a new message has UID %d", uid)
		}
	}
	counts := func(want map[mailbox.ID]uint32) {
		t.Helper()
		for box, n := range want {
			snap := snapshot(t, s, box)
			if snap.Counts.Messages != n || uidset.Count(snap.UIDs) != n {
				t.Errorf("%d messages, %s; want %d", snap.Counts.Messages, snap.UIDs, n)
			}
			for _, r := range snap.UIDs {
				for uid := r.Start; uid <= r.Stop; uid++ {
					if len(body(t, s, box, uid)) < 400 {
						t.Errorf("message %d has lost its body", uid)
					}
				}
			}
		}
		if list := check(t, s, false); len(list) > 0 {
			t.Errorf("check: %+v", list)
		}
	}
	counts(map[mailbox.ID]uint32{inbox: 1, old.ID: 51, to: 50})
	if leftovers(t, s) == 0 {
		t.Error("no originals were left")
	}
	if _, err := s.Expunge(t.Context(), old.ID, imap.UIDSet{{Start: 1, Stop: 200}}); err != nil {
		t.Fatal(err)
	}
	move(old.ID, 60)
	if err := s.Delete(t.Context(), a, "old"); err != nil {
		t.Fatal(err)
	}
	counts(map[mailbox.ID]uint32{inbox: 1, to: 60})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, Options{Dir: dir, MaintainEvery: 1 << 40})
	if err := s.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := leftovers(t, s); n != 0 {
		t.Errorf("%d rows are left", n)
	}
	counts(map[mailbox.ID]uint32{inbox: 1, to: 60})
}

// TestBackupDuringMove copies and repairs a store in the middle of a large MOVE. The copy must have
// the state before the MOVE, and the MOVE must succeed.
func TestBackupDuringMove(t *testing.T) {
	t.Parallel()
	s, _, from, to := crowd(t, Options{}, 100)
	l := written(t, s, from, to, true, 100)
	if list := check(t, s, true); len(list) > 0 {
		t.Errorf("check: %+v", list)
	}
	dir := t.TempDir()
	if err := s.Backup(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	if err := s.writeFor(t.Context(), l.lock, l.op, func(t *tx) error {
		_, err := l.finish(t)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	s.boxLocks.end(l.lock)
	copied := open(t, Options{Dir: dir})
	waitFor(t, func() bool { return leftovers(t, copied) == 0 })
	for _, c := range []struct {
		s        *Store
		from, to uint32
	}{{s, 0, 100}, {copied, 100, 0}} {
		if n, m := snapshot(t, c.s, from).Counts.Messages, snapshot(t, c.s, to).Counts.Messages; n != c.from || m != c.to {
			t.Errorf("%d and %d messages, want %d and %d", n, m, c.from, c.to)
		}
		if list := check(t, c.s, false); len(list) > 0 {
			t.Errorf("check: %+v", list)
		}
	}
	if uid := add(t, copied, to, mail(2, 500)); uid <= uidJump {
		t.Errorf("the copy has used UID %d again", uid)
	}
	if len(body(t, copied, from, 100)) < 400 || len(body(t, s, to, 100)) < 400 {
		t.Error("a body is missing")
	}
}

// TestHiddenOriginalsAreNotKept: a deleted mailbox still has the hidden originals of a large MOVE when
// it must shrink. They were never counted as kept messages.
func TestHiddenOriginalsAreNotKept(t *testing.T) {
	t.Parallel()
	s, a, inbox, box := crowd(t, Options{DeletedRetention: time.Hour}, 100)
	s.stop() // otherwise the maintenance at the start may remove the originals too soon
	s.tasks.Wait()
	move := func(from, to mailbox.ID, n int) {
		t.Helper()
		l := written(t, s, from, to, true, n)
		if err := s.writeFor(t.Context(), l.lock, l.op, func(t *tx) error {
			_, err := l.finish(t)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		s.boxLocks.end(l.lock)
	}
	move(inbox, box, 100)
	move(box, inbox, 60)
	if err := s.Delete(t.Context(), a, "to"); err != nil {
		t.Fatal(err)
	}

	for more, need := true, int64(1); more; { // as on a full disk: one message must go
		var freed int64
		if err := s.write(t.Context(), "test", func(t *tx) (err error) {
			more, freed, err = t.clearKept("test", need)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		need -= freed
	}
	if err := s.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("check: %+v", list)
	}
	if kept, err := mailstore.KeptUsage(t.Context(), s, a); err != nil || kept.Messages != 39 {
		t.Errorf("kept: %+v, %v", kept, err)
	}
}
