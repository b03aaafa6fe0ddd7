package postgres

import (
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// received is the INTERNALDATE of a message that grow has added.
func received(uid imap.UID) int64 { return 1e9 + 100*int64(uid) }

// grow adds read messages with the UIDs first to last.
func grow(t *testing.T, s *Store, box mailbox.ID, first, last imap.UID) {
	t.Helper()
	d := receiveMail(t, s, mail(1, 200))
	defer d.Discard()
	var list []mailstore.Incoming
	for uid := first; uid <= last; uid++ {
		list = append(list, mailstore.Incoming{Draft: d, UID: uid, Flags: mailbox.NewFlags(imap.FlagSeen), Received: time.Unix(received(uid), 0)})
	}
	if _, err := s.Append(t.Context(), box, list); err != nil {
		t.Fatal(err)
	}
}

// rowsRead returns how many rows of messages the database reads for f. The store has one
// connection.
func rowsRead(t *testing.T, s *Store, f func()) int64 {
	t.Helper()
	// The counts of a session reach the statistics only after some time.
	const total = `SELECT pg_stat_get_tuples_returned(indexrelid) + pg_stat_get_xact_tuples_returned(indexrelid) FROM pg_index WHERE indrelid = 'messages'::regclass`
	count := func() (sum int64) {
		var each []int64
		if err := s.read(t.Context(), "test", []stmt{{SQL: total, Scan: records.Column(&each)}}); err != nil {
			t.Fatal(err)
		}
		for _, n := range each {
			sum += n
		}
		return sum
	}
	before := count()
	f()
	return count() - before
}

// Stored UIDs give the same Snapshot as the rows, after any change since they were stored.
func TestStoredUIDs(t *testing.T) {
	s := open(t, Options{Connections: 1, NoMaintenance: true})
	account, inbox := addAccount(t, s, "ada")
	trash, err := s.Create(t.Context(), account, "Trash", nil)
	if err != nil {
		t.Fatal(err)
	}
	var want imap.UIDSet
	add := func(first, last imap.UID) {
		grow(t, s, inbox, first, last)
		want.AddRange(first, last)
	}
	move := func(uids ...imap.UID) {
		if _, err := s.Move(t.Context(), inbox, trash.ID, imap.UIDSetNum(uids...)); err != nil {
			t.Fatal(err)
		}
		want = uidset.Subtract(want, imap.UIDSetNum(uids...))
	}
	look := func(step string, mostRows int64) {
		t.Helper()
		n := rowsRead(t, s, func() {
			if snap, err := s.Snapshot(t.Context(), inbox); err != nil || !slices.Equal(snap.UIDs, want) {
				t.Fatalf("%s: want %v, got %+v, %v", step, want, snap, err)
			}
		})
		if n > mostRows {
			t.Errorf("%s: %d rows were read", step, n)
		}
	}
	add(5, 1500)
	move(7)
	look("first look", 4000)
	look("second look", 10)
	add(1501, 1510)
	add(1600, 1601)
	move(5, 100, 1500, 1505, 1601)
	look("after changes", 30)
	add(1700, 2900)
	look("after many changes", 3000)
	look("stored again", 10)
	move(8)
	exec(t, s.o.URL, `WITH cut AS (DELETE FROM expunged) UPDATE mailboxes SET floor = modseq`)
	look("after the log was cut", 4000)
	if err := s.Rename(t.Context(), account, mailbox.Inbox, "Old"); err != nil {
		t.Fatal(err)
	}
	want = nil
	look("after RENAME INBOX", 10)
	exec(t, s.o.URL, `DELETE FROM mailboxes`)
	if n := number(t, s, `SELECT (SELECT count(*) FROM uid_sets) + (SELECT count(*) FROM uid_dates)`); n > 0 {
		t.Errorf("%d rows have outlived their mailbox", n)
	}
}

func TestFilterReadsFewRows(t *testing.T) {
	s := open(t, Options{Connections: 1, NoMaintenance: true})
	_, inbox := addAccount(t, s, "ada")
	for _, last := range []imap.UID{2500, 5000} {
		grow(t, s, inbox, last-2499, last)
		if last == 2500 { // its date is out of order
			exec(t, s.o.URL, `UPDATE messages SET received = $1 WHERE uid = 2400`, received(4000))
		}
		if _, err := s.Snapshot(t.Context(), inbox); err != nil {
			t.Fatal(err)
		}
	}
	grow(t, s, inbox, 5001, 5001)
	for uid, flag := range map[imap.UID]imap.Flag{10: imap.FlagDeleted, 4000: imap.FlagFlagged, 4001: imap.FlagAnswered} {
		if err := setFlag(t, s, inbox, uid, flag); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		only     mailstore.Filter
		want     string
		mostRows int64
	}{
		{mailstore.Filter{With: mailbox.Deleted}, "10", 10},
		{mailstore.Filter{With: mailbox.Flagged}, "4000", 10},
		{mailstore.Filter{Without: mailbox.Seen}, "10,4000:4001", 10},
		{mailstore.Filter{Without: mailbox.Seen | mailbox.Deleted, Since: received(4001)}, "4001", 10},
		{mailstore.Filter{Since: received(5000)}, "5000:5001", 1100},
		{mailstore.Filter{Since: received(4000), Before: received(4001)}, "2400,4000", 3000},
		{mailstore.Filter{Since: received(1023), Before: received(1025)}, "1023:1024", 5100},
		{mailstore.Filter{ModSeq: 5}, "10,4000:4001", 5100},
	} {
		p := mailstore.Page{Only: c.only}
		n := rowsRead(t, s, func() {
			if err := s.Page(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: maxUID}}, 0, 100, &p); err != nil {
				t.Fatal(err)
			}
		})
		var got imap.UIDSet
		for _, r := range p.Rows {
			got.AddNum(r.UID)
		}
		if got.String() != c.want || n > c.mostRows || n == 0 {
			t.Errorf("%+v: got %v from %d rows, want %s from at most %d", c.only, got, n, c.want, c.mostRows)
		}
	}
}

// A page is full and in order, even if many of the ranges have no messages.
func TestPageOfManyRanges(t *testing.T) {
	s := open(t, Options{})
	_, inbox := addAccount(t, s, "ada")
	grow(t, s, inbox, 1001, 1100)
	var odd imap.UIDSet
	for uid := imap.UID(1); uid < 2000; uid += 2 {
		uidset.Add(&odd, uid)
	}
	var p mailstore.Page
	next := imap.UID(1001)
	for err := range mailstore.Pages(t.Context(), s, inbox, odd, mailstore.FieldBody, 10, &p) {
		if err != nil || len(p.Rows) != 10 {
			t.Fatal(len(p.Rows), err)
		}
		for _, r := range p.Rows {
			if r.UID != next {
				t.Fatalf("UID %d, want %d", r.UID, next)
			}
			next += 2
		}
	}
	if next != 1101 {
		t.Errorf("the pages end before UID %d", next)
	}
}

// Rows that an earlier version has written have their date only in the structure.
func TestSentOrStructure(t *testing.T) {
	s := open(t, Options{})
	_, inbox := addAccount(t, s, "ada")
	grow(t, s, inbox, 1, 2)
	add(t, s, inbox, []byte("Subject: no date\r\n\r\n"))
	exec(t, s.o.URL, `UPDATE messages SET sent = NULL WHERE uid = 2`)
	if _, err := s.Copy(t.Context(), inbox, inbox, imap.UIDSetNum(1, 2, 3)); err != nil {
		t.Fatal(err)
	}
	var p mailstore.Page
	if err := s.Page(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 6}}, mailstore.FieldStructure|mailstore.FieldSent, 10, &p); err != nil || len(p.Rows) != 6 {
		t.Fatal(len(p.Rows), err)
	}
	for i, r := range p.Rows {
		want := []time.Time{time.Date(2026, 6, 1, 8, 0, 0, 0, time.UTC), {}, {}}[i%3]
		if !r.Sent.Equal(want) || (len(r.Structure) > 0) != (i%3 == 1) {
			t.Errorf("UID %d: sent %v, structure of %d bytes", r.UID, r.Sent, len(r.Structure))
		}
	}
}

// TestWrongStoredUIDs: stored UIDs that cannot be right neither reach a client nor block SELECT.
func TestWrongStoredUIDs(t *testing.T) {
	s := open(t, Options{NoMaintenance: true})
	_, inbox := addAccount(t, s, "ada")
	grow(t, s, inbox, 1, 1200)
	for _, sql := range []string{`SELECT 1`, `UPDATE uid_sets SET uids = '\xff'`, `UPDATE uid_sets SET uids = substr(uids, 1, 0)`,
		`UPDATE mailboxes SET messages = 7`, `SELECT 1`} {
		exec(t, s.o.URL, sql)
		if snap, err := s.Snapshot(t.Context(), inbox); err != nil || snap.UIDs.String() != "1:1200" {
			t.Fatalf("%s: %+v, %v", sql, snap, err)
		}
	}
	repair(t, s)
	if _, err := s.Snapshot(t.Context(), inbox); err != nil {
		t.Fatal(err)
	}
	exec(t, s.o.URL, `UPDATE uid_sets SET uids = $1`, uidset.AppendEncoded(nil, imap.UIDSet{{Start: 1, Stop: 1100}}))
	if snap, err := s.Snapshot(t.Context(), inbox); err != nil || snap.UIDs.String() != "1:1200" {
		t.Errorf("with too few UIDs: %+v, %v", snap, err)
	}
}
