package sqlite

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

func countOf(t testing.TB, s *Store, table string) (n int64) {
	t.Helper()
	if err := s.read(t.Context(), "count", func(c *sqlite3.Conn) error {
		_, err := row(c, `SELECT count(*) FROM `+table, func(r *sqlite3.Stmt) { n = r.Int(0) })
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return n
}

// history makes random changes, the same in each store, and describes all answers of the store.
func history(t *testing.T, s *Store, seed uint64) (told []string) {
	ctx, r := t.Context(), rand.New(rand.NewPCG(seed, 1))
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	tell := func(values ...any) { told = append(told, fmt.Sprintln(values...)) }
	a, inbox := account(t, s, "ada")
	other, err := s.Create(ctx, a, "other", nil)
	must(nil, err)
	boxes := []mailbox.ID{inbox, inbox, other.ID}
	flags := func() mailbox.Flags {
		all := []imap.Flag{imap.FlagSeen, imap.FlagDeleted, imap.FlagDraft, "Work", "$Junk"}
		return mailbox.NewFlags(slices.DeleteFunc(all, func(imap.Flag) bool { return r.IntN(3) > 0 })...)
	}
	date := func() time.Time { return time.Unix(r.Int64N(2000)-1000, 0).In(time.FixedZone("", 3600*r.IntN(3))) }
	for step := range 120 {
		box, to := boxes[r.IntN(3)], boxes[r.IntN(3)]
		snap, err := s.Snapshot(ctx, box)
		must(nil, err)
		tell(snap.UIDs, snap.FirstUnseen, snap.Counts, snap.ModSeq)
		since := 1 + mailbox.ModSeq(r.IntN(int(snap.ModSeq)))
		var uids imap.UIDSet
		for range 1 + r.IntN(4) {
			start := 1 + imap.UID(r.IntN(int(snap.Counts.UIDNext)))
			uids.AddRange(start, start+imap.UID(r.IntN(8)))
		}
		switch r.IntN(12) {
		case 0, 1, 2:
			var list []mailstore.Incoming
			for n := range 1 + r.IntN(20) {
				text := strings.Replace(string(mail(n, 200+r.IntN(200))), "1 Jun", fmt.Sprint(r.IntN(35), " Jun"), 1)
				d := receive(t, s, []byte(text))
				defer d.Discard()
				list = append(list, mailstore.Incoming{Draft: d, Flags: flags(), Received: date()})
			}
			must(s.Append(ctx, box, list))
		case 3, 4, 5, 6:
			must(s.UpdateFlags(ctx, box, uids, mailstore.FlagUpdate{Op: imap.StoreFlagsOp(r.IntN(3)), Flags: flags()}))
		case 7, 8:
			must(s.Expunge(ctx, box, uids))
		case 9:
			must(s.Copy(ctx, box, to, uids))
		case 10:
			must(s.Move(ctx, box, to, uids))
		case 11:
			must(nil, s.SetPrivateSeen(ctx, box, step%2 == 0))
			must(nil, s.Maintain(ctx))
		}
		if c, ok, err := s.ChangesSince(ctx, box, since); ok || err != nil {
			must(nil, err)
			tell(c.Added, c.Flags, c.Expunged)
		}
		const small = mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize
		var p mailstore.Page
		for _, fields := range []mailstore.Fields{0, small, small | mailstore.FieldEnvelope, mailstore.FieldStructure | mailstore.FieldSent} {
			must(nil, s.Page(ctx, box, uids, fields, 1+r.IntN(20), &p))
			tell(p.More, len(p.Rows))
			for _, m := range p.Rows {
				header := message.SortData{Date: m.Sent}
				if len(m.Structure) > 0 {
					must(nil, message.DecodeSortData(m.Structure, &header))
				}
				tell(m.UID, m.ModSeq, m.Flags, m.Received, m.Size, string(m.Envelope), header.Date)
			}
		}
		p.Only = []mailstore.Filter{{With: flags().System}, {Without: flags().System}, {ModSeq: since}, {Since: date().Unix()}, {Before: date().Unix()}}[step%5]
		must(nil, s.Page(ctx, box, allUIDs, small, 10_000, &p))
		var passed imap.UIDSet
		for _, m := range p.Rows {
			if p.Only.Passes(m.Flags.System, m.ModSeq, m.Received.Unix(), 0) {
				uidset.Add(&passed, m.UID)
			}
		}
		tell(p.Only, passed)
	}
	must(nil, s.Delete(ctx, a, "other"))
	kept, err := s.KeptMailboxes(ctx, a)
	must(nil, err)
	var lines []string
	for _, k := range kept {
		var p mailstore.Page
		must(nil, s.KeptPage(ctx, k.ID, allUIDs, mailstore.FieldFlags, 10_000, &p))
		for _, m := range p.Rows {
			lines = append(lines, fmt.Sprintln(k.Name, m.UID, m.Flags))
		}
	}
	slices.Sort(lines)
	return append(told, lines...)
}

// TestBundlesAnswerLikeRows compares a store with small bundles and one without any.
func TestBundlesAnswerLikeRows(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		plain := open(t, Options{DeletedRetention: time.Hour, bundleSize: 1 << 20})
		bundled := open(t, Options{DeletedRetention: time.Hour, bundleSize: 3 + int(seed), largeCopy: 6})
		want, got := history(t, plain, seed), history(t, bundled, seed)
		for i := range min(len(want), len(got)) {
			if got[i] != want[i] {
				t.Fatalf("seed %d, answer %d: %swant %s", seed, i, got[i], want[i])
			}
		}
		if len(got) != len(want) || countOf(t, bundled, "bundles") < 20 {
			t.Errorf("seed %d: %d answers from %d bundles, want %d from many", seed, len(got), countOf(t, bundled, "bundles"), len(want))
		}
		if found := check(t, bundled, false); len(found) > 0 {
			t.Errorf("seed %d: %+v", seed, found)
		}
	}
}

// bundled returns a store whose INBOX has 10 bundles of 4 messages. The messages 1 to 39 have got
// \Seen since they were bundled.
func bundled(t *testing.T, keep time.Duration) (*Store, mailbox.AccountID, mailbox.ID) {
	s := open(t, Options{bundleSize: 4, DeletedRetention: keep})
	a, inbox := account(t, s, "ada")
	d := receive(t, s, mail(1, 300))
	defer d.Discard()
	_, err := s.Append(t.Context(), inbox, slices.Repeat([]mailstore.Incoming{{Draft: d}}, 40))
	if err == nil {
		err = s.Maintain(t.Context())
	}
	if err == nil {
		_, err = s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 39}}, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagSeen)})
	}
	if err != nil || countOf(t, s, "bundles") != 10 || countOf(t, s, "unbundled") != 0 {
		t.Fatal(countOf(t, s, "bundles"), "bundles", err)
	}
	return s, a, inbox
}

func pageOf(t *testing.T, s *Store, box mailbox.ID, only mailstore.Filter) []mailstore.Row {
	t.Helper()
	p := mailstore.Page{Only: only}
	if err := s.Page(t.Context(), box, allUIDs, mailstore.FieldFlags, 100, &p); err != nil {
		t.Fatal(err)
	}
	return p.Rows
}

// TestFilterSkipsBundles: a filter does not even read bundles without a match.
func TestFilterSkipsBundles(t *testing.T) {
	t.Parallel()
	s, _, inbox := bundled(t, 0)
	spoil(t, s, `UPDATE bundles SET data = x'' WHERE last < 40`)
	now := time.Now().Unix()
	for only, want := range map[mailstore.Filter]int{
		{Without: mailbox.Seen}: 1, {With: mailbox.Deleted}: 0, {ModSeq: 100}: 0, {Since: now + 1}: 0, {Before: now - 3600}: 0,
	} {
		if got := pageOf(t, s, inbox, only); len(got) != want {
			t.Errorf("%+v: %d messages, want %d", only, len(got), want)
		}
	}
}

func TestRepairBundles(t *testing.T) {
	t.Parallel()
	for sql, unseen := range map[string]uint32{
		`UPDATE bundles SET data = x'ff' WHERE last = 8`:                        5,
		`DELETE FROM bundles WHERE last = 8`:                                    5,
		`UPDATE bundles SET every = some WHERE last = 40`:                       1,
		`UPDATE bundles SET modseq = 1 WHERE last = 8`:                          1,
		`UPDATE messages SET received = 7 WHERE uid = 6`:                        1,
		`UPDATE bundles SET data = unhex(hex(data) || '010002') WHERE last = 8`: 1,
	} {
		s, a, inbox := bundled(t, 0)
		before := pageOf(t, s, inbox, mailstore.Filter{})[0].ModSeq
		spoil(t, s, sql)
		for _, repair := range []bool{false, true} {
			if found := check(t, s, repair); len(found) == 0 || !strings.Contains(found[0].What, "a bundle differs") || found[0].Repaired != repair {
				t.Fatalf("%s, repair %v: %+v", sql, repair, found)
			}
		}
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		b, err := s.Lookup(t.Context(), a, mailbox.Inbox)
		if found := check(t, s, false); err != nil || len(found) > 0 || b.Counts.Unseen != unseen || countOf(t, s, "bundles") != 10 {
			t.Errorf("%s: after the repair %+v, %+v, %v", sql, b.Counts, found, err)
		}
		if changed := pageOf(t, s, inbox, mailstore.Filter{ModSeq: before + 1}); len(changed) != 40 {
			t.Errorf("%s: %d messages count as changed", sql, len(changed))
		}
	}
}

// TestJumpRaisesBundles: after a restore, bundled messages count as changed, and keep their flags.
func TestJumpRaisesBundles(t *testing.T) {
	t.Parallel()
	s, _, inbox := bundled(t, 0)
	want := pageOf(t, s, inbox, mailstore.Filter{})
	top := want[0].ModSeq + modseqJump
	for i := range want {
		want[i].ModSeq = top
	}
	if err := s.write(t.Context(), "jump", func(t *tx) error { return jump(t.c) }); err != nil {
		t.Fatal(err)
	}
	if got := pageOf(t, s, inbox, mailstore.Filter{ModSeq: top}); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if found := check(t, s, false); len(found) > 0 {
		t.Errorf("%+v", found)
	}
}

// TestDeleteBundles: no bundle outlives its messages.
func TestDeleteBundles(t *testing.T) {
	t.Parallel()
	s, a, _ := bundled(t, 0)
	for _, err := range []error{s.Rename(t.Context(), a, mailbox.Inbox, "old"), s.Delete(t.Context(), a, "old"), s.Maintain(t.Context())} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if n := countOf(t, s, "bundles"); n > 0 {
		t.Errorf("%d bundles are left", n)
	}
}

// TestRepairKeptBundles: the bundles of a deleted mailbox are checked too.
func TestRepairKeptBundles(t *testing.T) {
	t.Parallel()
	s, a, _ := bundled(t, time.Hour)
	if err := errors.Join(s.Rename(t.Context(), a, mailbox.Inbox, "old"), s.Delete(t.Context(), a, "old")); err != nil {
		t.Fatal(err)
	}
	spoil(t, s, `UPDATE bundles SET data = x'ff' WHERE last = 8`)
	if found := check(t, s, true); len(found) != 1 || !found[0].Repaired || len(check(t, s, false)) > 0 {
		t.Errorf("%+v", found)
	}
}

// FuzzBundle: any data is refused, or has entries that are encoded and read again unchanged.
func FuzzBundle(f *testing.F) {
	f.Add([]byte("\x01\x00\x0e"))
	f.Add([]byte("\x05\x02\x02\x7f\x04Work\x01\x00\x0c"))
	f.Add([]byte("\x01\x02\x0e\xff\xff\xff\xff\x0f"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var again bundle
		var want, got []bundleEntry
		if (&bundle{last: 7, data: data}).each(func(e *bundleEntry) error {
			want = append(want, *e)
			again.add(e)
			return nil
		}) != nil {
			return
		}
		if err := again.each(func(e *bundleEntry) error {
			got = append(got, *e)
			return nil
		}); err != nil || !slices.Equal(got, want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
	})
}

// TestRepairDeletesNothing: a message does not get back the \Deleted that it had when it was bundled.
func TestRepairDeletesNothing(t *testing.T) {
	t.Parallel()
	s := open(t, Options{bundleSize: 4})
	_, inbox := account(t, s, "ada")
	d := receive(t, s, mail(1, 300))
	defer d.Discard()
	deleted := mailbox.NewFlags(imap.FlagDeleted)
	_, err := s.Append(t.Context(), inbox, slices.Repeat([]mailstore.Incoming{{Draft: d, Flags: deleted}}, 9))
	if err == nil {
		_, err = s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 7}}, mailstore.FlagUpdate{Op: imap.StoreFlagsDel, Flags: deleted})
	}
	if err != nil {
		t.Fatal(err)
	}
	spoil(t, s, `UPDATE bundles SET data = x'ff' WHERE last = 4`)
	check(t, s, true)
	if c, err := s.Expunge(t.Context(), inbox, allUIDs); err != nil || c == nil || c.Expunged.String() != "8:9" {
		t.Errorf("%+v, %v", c, err)
	}
}
