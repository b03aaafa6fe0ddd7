package sqlite

import (
	"context"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// crowd returns a store with n messages in a mailbox, and another mailbox of the same account.
func crowd(t *testing.T, o Options, n int) (s *Store, account mailbox.AccountID, from, to mailbox.ID) {
	t.Helper()
	s = open(t, o)
	u, err := s.AddUser(t.Context(), mailbox.User{Name: "ada"}, []mailstore.NewMailbox{{Name: mailbox.Inbox}, {Name: "to"}})
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{mailbox.Inbox, "to"} {
		info, err := s.Lookup(t.Context(), u.Account, name)
		if err != nil {
			t.Fatal(err)
		}
		*[]*mailbox.ID{&from, &to}[i] = info.ID
	}
	d := receive(t, s, mail(1, 500))
	defer d.Discard()
	list := make([]mailstore.Incoming, n)
	for i := range list {
		list[i] = mailstore.Incoming{Draft: d, Flags: mailbox.NewFlags(imap.FlagSeen, "Work")}
	}
	if _, err := s.Append(t.Context(), from, list); err != nil {
		t.Fatal(err)
	}
	return s, u.Account, from, to
}

func snapshot(t testing.TB, s *Store, box mailbox.ID) *mailstore.Snapshot {
	t.Helper()
	snap, err := s.Snapshot(context.Background(), box)
	if err != nil {
		t.Fatal(err)
	}
	return snap
}

// leftovers returns the number of hidden messages whose rows still exist, plus the number of rows
// in the table hidden.
func leftovers(t testing.TB, s *Store) (n int64) {
	t.Helper()
	if err := s.read(context.Background(), "test", func(c *sqlite3.Conn) error {
		_, err := row(c, `SELECT (SELECT count(*) FROM hidden) + (SELECT count(*) FROM messages) - (SELECT sum(messages) FROM mailboxes)`,
			func(r *sqlite3.Stmt) { n = r.Int(0) })
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return n
}

// written begins a large COPY or MOVE of the messages 1 to n and stops before its last transaction.
func written(t *testing.T, s *Store, from, to mailbox.ID, move bool, n int) *largeCopy {
	t.Helper()
	l := &largeCopy{s: s, lock: newBoxLock(), op: "test", move: move, from: from, to: to}
	if err := s.writeFor(t.Context(), l.lock, l.op, func(t *tx) error {
		src, dst, err := findEnds(t.c, l.op, from, to)
		t.lockBoxes(src, dst)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if err := l.prepare(t.Context(), imap.UIDSet{{Start: 1, Stop: imap.UID(n)}}); err != nil {
		t.Fatal(err)
	}
	if err := l.write(t.Context()); err != nil {
		t.Fatal(err)
	}
	return l
}

// TestOthersWriteMeanwhile stops a large MOVE before its end. No part of the MOVE may be visible,
// and another user's mail must be stored. A new message for the destination must wait, and then get
// the UID after the moved messages.
func TestOthersWriteMeanwhile(t *testing.T) {
	t.Parallel()
	s, a, from, to := crowd(t, Options{}, 100)
	_, stranger := account(t, s, "bob")
	l := written(t, s, from, to, true, 100)
	add(t, s, stranger, mail(3, 500))
	if n, m := snapshot(t, s, from).Counts.Messages, snapshot(t, s, to).Counts.Messages; n != 100 || m != 0 {
		t.Errorf("%d messages in the source, %d in the destination", n, m)
	}
	if was, is, err := s.RecountQuota(t.Context(), a, false); err != nil || was != is {
		t.Errorf("the usage is %+v, but the messages add up to %+v, %v", was, is, err)
	}
	d := receive(t, s, mail(2, 500))
	defer d.Discard()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := s.Append(ctx, to, []mailstore.Incoming{{Draft: d}})
	// The outcome is unknown if the time ends while the writer checks the lock. The UID below shows that nothing was stored.
	if kind := mailbox.KindOf(err); kind != mailbox.Unavailable && kind != mailbox.Unknown {
		t.Errorf("append to the destination: %v", err)
	}
	if err := s.writeFor(t.Context(), l.lock, l.op, func(t *tx) error {
		_, err := l.finish(t)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	s.boxLocks.end(l.lock)
	if uid := add(t, s, to, mail(4, 500)); uid != 101 {
		t.Errorf("the next message has UID %d", uid)
	}
	if n, m := snapshot(t, s, from).Counts.Messages, snapshot(t, s, to).Counts.Messages; n != 0 || m != 101 {
		t.Errorf("then %d messages in the source, %d in the destination", n, m)
	}
}

// TestMoveAllOrNothing reads both mailboxes while many messages move. Each mailbox must have all of
// these messages or none.
func TestMoveAllOrNothing(t *testing.T) {
	t.Parallel()
	const n = 2000
	s, _, from, to := crowd(t, Options{Reserve: defaults.StoreReserve}, n)
	done := make(chan error, 1)
	go func() {
		_, err := s.Move(t.Context(), from, to, imap.UIDSet{{Start: 1, Stop: n}})
		done <- err
	}()
	for moving := true; moving; {
		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			moving = false
		default:
		}
		for _, box := range []mailbox.ID{from, to} {
			snap := snapshot(t, s, box)
			if c := snap.Counts.Messages; c != 0 && c != n || c != uidset.Count(snap.UIDs) {
				t.Fatalf("%d messages, %d UIDs", c, uidset.Count(snap.UIDs))
			}
		}
	}
	if err := s.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if list := check(t, s, false); len(list) > 0 || leftovers(t, s) != 0 || snapshot(t, s, to).Counts.Messages != n {
		t.Errorf("%d rows are left; %+v", leftovers(t, s), list)
	}
}

// TestCopyInterrupted ends a process in the middle of a large COPY. No copy may be visible, before
// or after the restart. The next message must get the next UID, and maintenance must remove the
// rows of the copies.
func TestCopyInterrupted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, a, from, to := crowd(t, Options{Dir: dir, largeCopy: 10}, 100)
	before := snapshot(t, s, to)
	usage, _ := s.Quota(t.Context(), a)
	untouched := func(s *Store) {
		t.Helper()
		after := snapshot(t, s, to)
		if after.Counts != before.Counts || after.ModSeq != before.ModSeq || len(after.UIDs) > 0 || len(after.Keywords) > 0 {
			t.Errorf("the destination is %+v, was %+v", after, before)
		}
		if q, err := s.Quota(t.Context(), a); err != nil || q != usage {
			t.Errorf("quota %+v, %v; was %+v", q, err, usage)
		}
		if list := check(t, s, false); len(list) > 0 {
			t.Errorf("check: %+v", list)
		}
	}
	written(t, s, from, to, false, 100)
	if err := s.Maintain(t.Context()); err != nil || leftovers(t, s) != 101 {
		t.Fatalf("maintenance removed rows of a change in progress: %v, %d rows left", err, leftovers(t, s))
	}
	untouched(s)
	if err := s.Close(); err != nil { // the database is as after kill -9
		t.Fatal(err)
	}
	s = open(t, Options{Dir: dir, MaintainEvery: 1 << 40})
	untouched(s)
	add(t, s, to, mail(9, 500))
	waitFor(t, func() bool { return leftovers(t, s) == 0 })
	if uids := snapshot(t, s, to).UIDs.String(); uids != "1" && uids != "101" {
		t.Errorf("the next UID was %s", uids)
	}
	if got := body(t, s, from, 100); len(got) < 400 {
		t.Errorf("an original has %d bytes", len(got))
	}
}

// TestCopyRefused lets a large COPY fail at its very end, because other messages have used up the
// quota. No copy may stay.
func TestCopyRefused(t *testing.T) {
	t.Parallel()
	s, a, from, to := crowd(t, Options{largeCopy: 10}, 100)
	if err := s.SetQuota(t.Context(), a, &mailbox.QuotaLimits{Storage: -1, Messages: 199}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Copy(t.Context(), from, to, imap.UIDSet{{Start: 1, Stop: 100}}); mailbox.KindOf(err) != mailbox.OverQuota {
		t.Errorf("copy: %v", err)
	}
	waitFor(t, func() bool { return leftovers(t, s) == 0 })
	if out, err := s.Copy(t.Context(), from, to, imap.UIDSet{{Start: 1, Stop: 99}}); err != nil || out.Dest.String() != "1:99" {
		t.Errorf("copy: %+v, %v", out, err)
	}
}
