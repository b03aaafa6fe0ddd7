package upstream

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A fakeMailbox is a mailbox whose server does not number changes, with the responses that it still
// has to send to a client.
type fakeMailbox struct {
	uids    []imap.UID
	flags   map[imap.UID]mailbox.Flags
	next    imap.UID
	vanish  bool // report expunges with VANISHED
	pending []conn.Update
	modseq  mailbox.ModSeq // of a server with CONDSTORE, where an expunge gets no mod-sequence
	modseqs map[imap.UID]mailbox.ModSeq
}

var fakeFlags = []mailbox.Flags{{}, {System: mailbox.Seen}, {System: mailbox.Seen | mailbox.Deleted}, {Keywords: "a"}, {System: mailbox.Flagged, Keywords: "a B"}}

// step makes one random change.
func (f *fakeMailbox) step(t *rapid.T) {
	what := rapid.IntRange(0, 9).Draw(t, "what")
	switch {
	case what < 4 || len(f.uids) == 0:
		f.next += imap.UID(rapid.SampledFrom([]int{0, 0, 0, 1, 1000}).Draw(t, "gap"))
		f.uids = append(f.uids, f.next)
		f.flags[f.next] = rapid.SampledFrom(fakeFlags).Draw(t, "flags")
		f.number(f.next)
		f.next++
		f.pending = append(f.pending, conn.Update{Kind: conn.Exists, Num: uint32(len(f.uids)), Row: conn.Row{UID: f.next - 1}})
	case what < 7:
		i := rapid.IntRange(0, len(f.uids)-1).Draw(t, "flagged")
		uid := f.uids[i]
		f.flags[uid] = rapid.SampledFrom(fakeFlags).Draw(t, "flags")
		f.number(uid)
		u := conn.Update{Kind: conn.Fetched, Row: conn.Row{Num: uint32(i + 1), HasFlags: true, Flags: f.flags[uid]}}
		if rapid.Bool().Draw(t, "with UID") {
			u.Row.UID = uid
		}
		f.pending = append(f.pending, u)
	default:
		i := rapid.IntRange(0, len(f.uids)-1).Draw(t, "expunged")
		u := conn.Update{Kind: conn.Expunged, Num: uint32(i + 1)}
		if f.vanish {
			u = conn.Update{Kind: conn.Vanished, UIDs: imap.UIDSet{{Start: f.uids[i], Stop: f.uids[i]}}}
		}
		f.pending = append(f.pending, u)
		delete(f.flags, f.uids[i])
		f.uids = slices.Delete(f.uids, i, i+1)
	}
}

// number gives a changed message the next mod-sequence.
func (f *fakeMailbox) number(uid imap.UID) {
	if f.modseqs == nil {
		f.modseqs = map[imap.UID]mailbox.ModSeq{}
	}
	f.modseq++
	f.modseqs[uid] = f.modseq
}

// row returns the FETCH response for message number i+1.
func (f *fakeMailbox) row(i int) *conn.Row {
	return &conn.Row{Num: uint32(i + 1), UID: f.uids[i], HasFlags: true, Flags: f.flags[f.uids[i]]}
}

// A replica is a tracker's copy of the mailbox: flags by UID.
type replica struct {
	modseq mailbox.ModSeq
	flags  map[imap.UID]mailbox.Flags
}

func (r *replica) apply(t *rapid.T, c *mailbox.Change) {
	if c.Prev > r.modseq || c.ModSeq < r.modseq {
		t.Fatalf("change from %d to %d does not follow %d", c.Prev, c.ModSeq, r.modseq)
	}
	for _, u := range list(c.Added) {
		if _, ok := r.flags[u]; !ok {
			r.flags[u] = mailbox.Flags{}
		}
	}
	for _, f := range c.Flags {
		for _, u := range list(f.UIDs) {
			if _, ok := r.flags[u]; ok {
				r.flags[u] = f.Flags
			}
		}
	}
	for _, u := range list(c.Expunged) {
		delete(r.flags, u)
	}
	r.modseq = c.ModSeq
}

// reset replaces the replica by the content of the mirror's snapshot and pages.
func (r *replica) reset(t *rapid.T, m *mirror) {
	s := m.snapshot()
	*r = replica{s.ModSeq, map[imap.UID]mailbox.Flags{}}
	var p mailstore.Page
	for from := imap.UID(1); ; from = p.Rows[len(p.Rows)-1].UID + 1 {
		p.Rows = p.Rows[:0]
		m.page(imap.UIDSet{{Start: from, Stop: 1<<32 - 1}}, 3, &p)
		for _, row := range p.Rows {
			r.flags[row.UID] = row.Flags
		}
		if !p.More {
			break
		}
	}
	if got := slices.Sorted(maps.Keys(r.flags)); !slices.Equal(got, list(s.UIDs)) {
		t.Fatalf("pages have %v, the snapshot %v", got, s.UIDs)
	}
}

func (r *replica) check(t *rapid.T, f *fakeMailbox, counts mailbox.Counts) {
	if !maps.Equal(r.flags, f.flags) {
		t.Fatalf("known %v\nthere %v", r.flags, f.flags)
	}
	want := mailbox.Counts{UIDNext: f.next}
	for _, x := range f.flags {
		want.Messages++
		if x.System&mailbox.Seen == 0 {
			want.Unseen++
		}
		if x.System&mailbox.Deleted != 0 {
			want.Deleted++
		}
	}
	if counts.UIDNext = max(counts.UIDNext, f.next); counts != want {
		t.Fatalf("counts %+v, want %+v", counts, want)
	}
}

func list(set imap.UIDSet) (uids []imap.UID) {
	for i, r := range set {
		if i > 0 && set[i-1].Stop >= r.Start-1 || r.Start > r.Stop {
			panic(fmt.Sprintf("not ascending and disjoint: %v", set))
		}
		for u := r.Start; u <= r.Stop; u++ {
			uids = append(uids, u)
		}
	}
	return uids
}

// TestMirrorProperty runs random histories. The server reports changes in order, but late, even
// between the rows of a listing. Three replicas must always reach the server's state. One applies
// each Change, one asks for the changes now and then, and one sometimes begins again with a
// snapshot.
func TestMirrorProperty(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := &fakeMailbox{flags: map[imap.UID]mailbox.Flags{}, next: 1, vanish: rapid.Bool().Draw(t, "vanish")}
		m := newMirror(Box{}, 1, 1)
		var follows, asks, visits replica
		tell := func(most int) {
			for ; len(f.pending) > 0 && most > 0; most-- {
				if _, err := m.update(&f.pending[0]); err != nil {
					t.Fatalf("%+v: %v", f.pending[0], err)
				}
				f.pending = f.pending[1:]
			}
		}
		for range rapid.IntRange(1, 12).Draw(t, "rounds") {
			for range rapid.IntRange(0, 12).Draw(t, "steps") {
				f.step(t)
				if rapid.IntRange(0, 3).Draw(t, "tell") == 0 {
					tell(3)
				}
			}
			if rapid.IntRange(0, 3).Draw(t, "listed anew") == 0 {
				var s messageList
				s.exists = uint32(len(f.uids))
				for i := range f.uids {
					if err := s.addRow(f.row(i)); err != nil {
						t.Fatal(err)
					}
				}
				f.pending = nil
				if err := m.replace(&s); err != nil {
					t.Fatal(err)
				}
			}
			tell(len(f.pending))
			n, exists, last := m.known()
			if int(exists) != len(f.uids) {
				t.Fatalf("%d messages, want %d", exists, len(f.uids))
			}
			if n < exists {
				for i := range f.uids {
					if f.uids[i] >= last { // the last known one is listed again
						if err := m.addRow(f.row(i)); err != nil {
							t.Fatal(err)
						}
					}
				}
			}
			first := m.modseq == 0
			if rapid.Bool().Draw(t, "visits early") && !first {
				visits.reset(t, m)
			}
			c := m.commit()
			switch {
			case first:
				follows.reset(t, m)
				asks.reset(t, m)
			case c != nil:
				follows.apply(t, c)
				if c.ModSeq != c.Prev+1 || c.Merged || visits.modseq != 0 && visits.modseq > c.ModSeq {
					t.Fatalf("%+v", c)
				}
			}
			follows.check(t, f, m.snapshot().Counts)
			if rapid.IntRange(0, 2).Draw(t, "asks") == 0 {
				c, ok := m.changesSince(asks.modseq)
				if !ok {
					t.Fatalf("no changes since %d", asks.modseq)
				}
				asks.apply(t, c)
				asks.check(t, f, c.Counts)
			}
			if visits.modseq > 0 {
				c, ok := m.changesSince(visits.modseq)
				if !ok {
					t.Fatal("no changes since a snapshot")
				}
				visits.apply(t, c)
				visits.check(t, f, c.Counts)
			}
		}
		s := m.snapshot()
		unseen := imap.UID(0)
		for _, u := range f.uids {
			if f.flags[u].System&mailbox.Seen == 0 {
				unseen = u
				break
			}
		}
		if s.FirstUnseen != unseen || s.Line != m.epoch {
			t.Fatalf("%+v", s)
		}
	})
}

// filled returns a mirror of n messages whose UIDs are gap apart.
func filled(n, gap int) *mirror {
	m := newMirror(Box{}, 1, 1)
	m.messages.exists = uint32(n)
	for i := range n {
		_ = m.addRow(&conn.Row{Num: uint32(i + 1), UID: imap.UID(i*gap + 1), HasFlags: true, Flags: fakeFlags[i%len(fakeFlags)]})
	}
	m.commit()
	return m
}

// TestMirrorLog checks the limits of Changes and of the log: beyond them a tracker must read a
// snapshot.
func TestMirrorLog(t *testing.T) {
	m := filled(3*maxChangeRanges, 2)
	flag := func(from, to, step int, f mailbox.Flags) *mailbox.Change {
		for i := from; i < to; i += step {
			if _, err := m.update(&conn.Update{Kind: conn.Fetched, Row: conn.Row{Num: uint32(i + 1), HasFlags: true, Flags: f}}); err != nil {
				t.Fatal(err)
			}
		}
		return m.commit()
	}
	if c := flag(0, 3*maxChangeRanges, 1, mailbox.Flags{Keywords: "all"}); c == nil || !c.Truncated || c.Flags != nil || c.ModSeq != 2 {
		t.Fatalf("%+v", c)
	}
	if _, ok := m.changesSince(1); ok {
		t.Error("a change missing in the log was returned")
	}
	if c, ok := m.changesSince(2); !ok || c.Prev != 2 || c.ModSeq != 2 || c.Merged {
		t.Errorf("change %+v, want an empty one at the mod-sequence 2", c)
	}
	for i := range 20 {
		if c := flag(1000*i%10000, 1000*i%10000+1000, 1, mailbox.Flags{Keywords: fmt.Sprint(i)}); c == nil || c.Truncated || len(c.Flags[0].UIDs) != 1000 {
			t.Fatalf("%+v", c)
		}
	}
	floor := m.snapshot().Floor
	if m.ranges > maxLogRanges || floor < 3 || floor > 18 {
		t.Errorf("%d ranges, all after %d", m.ranges, floor)
	}
	if _, ok := m.changesSince(floor - 1); ok {
		t.Error("changes before the floor were returned")
	}
	if c, ok := m.changesSince(m.modseq - 3); !ok || !c.Merged || len(c.Flags) != 3 {
		t.Errorf("change %+v, want three merged changes of flags", c)
	}
	if _, ok := m.changesSince(floor); ok {
		t.Error("a Change over the limit was returned")
	}
	if _, ok := m.changesSince(m.modseq + 1); ok {
		t.Error("changes since a future mod-sequence were returned")
	}
}

// TestMirrorNonsense checks that responses contradicting the known state are noticed.
func TestMirrorNonsense(t *testing.T) {
	uids := func(from, to imap.UID) imap.UIDSet { return imap.UIDSet{{Start: from, Stop: to}} }
	for _, u := range []conn.Update{
		{Kind: conn.Expunged, Num: 0},
		{Kind: conn.Expunged, Num: 11},
		{Kind: conn.Exists, Num: 9},
		{Kind: conn.Fetched, Row: conn.Row{Num: 0}},
		{Kind: conn.Fetched, Row: conn.Row{Num: 3, UID: 9, HasFlags: true}},
		{Kind: conn.Vanished, UIDs: uids(20, 20)},
		{Kind: conn.Vanished, UIDs: uids(10, 1<<32-1)},
		{Kind: conn.Vanished, UIDs: uids(3, 3), Truncated: true},
	} {
		m := filled(10, 1)
		if _, err := m.update(&u); !errors.Is(err, errContradiction) {
			t.Errorf("%+v: %v", u, err)
		}
	}
	// EXPUNGE and VANISHED may also remove a message that was counted, but never listed.
	m := filled(10, 1)
	for _, u := range []conn.Update{
		{Kind: conn.Exists, Num: 12},
		{Kind: conn.Fetched, Row: conn.Row{Num: 12, HasFlags: true}},
		{Kind: conn.Expunged, Num: 12},
		{Kind: conn.Vanished, UIDs: uids(10, 11)},
	} {
		if _, err := m.update(&u); err != nil {
			t.Errorf("%+v: %v", u, err)
		}
	}
	if n, exists, last := m.known(); n != 9 || exists != 9 || last != 9 {
		t.Errorf("%d of %d up to %d", n, exists, last)
	}
	// UID 10 was expunged above. A listing with a new message 10 must lead to ErrBackwards.
	var s messageList
	s.exists = 10
	for i := range 10 {
		if err := s.addRow(&conn.Row{Num: uint32(i + 1), UID: imap.UID(i + 1), HasFlags: true}); err != nil {
			t.Fatal(err)
		}
	}
	m.commit()
	if err := m.replace(&s); err != ErrBackwards {
		t.Error(err)
	}
	if c := m.commit(); c != nil {
		t.Errorf("change %+v, want none", c)
	}
}

// TestMirrorKeywords checks that a server cannot fill the mirror's memory with keywords.
func TestMirrorKeywords(t *testing.T) {
	var table flagTable
	long := string(make([]byte, 1<<20))
	for i := range 100 {
		table.intern(mailbox.Flags{System: mailbox.Seen, Keywords: fmt.Sprint(i, long)})
	}
	if table.bytes > maxKeywordBytes || len(table.list) != 8 {
		t.Errorf("%d sets of %d bytes", len(table.list), table.bytes)
	}
	if i := table.intern(mailbox.Flags{System: mailbox.Seen, Keywords: "x" + long}); table.list[i] != (mailbox.Flags{System: mailbox.Seen}) {
		t.Error("flags other than keywords were lost")
	}
}

// BenchmarkMirror measures the memory that a mirror needs, and the time of its operations.
func BenchmarkMirror(b *testing.B) {
	for _, n := range []int{100_000, 1_000_000} {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		m := filled(n, 3)
		runtime.GC()
		runtime.ReadMemStats(&after)
		name := func(s string) string { return fmt.Sprintf("%s/%dk", s, n/1000) }
		b.Run(name("expunge and commit"), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				if m.messages.n < uint32(n/2) {
					b.StopTimer()
					m = filled(n, 3)
					b.StartTimer()
				}
				if _, err := m.update(&conn.Update{Kind: conn.Expunged, Num: uint32(i*7919)%m.messages.n + 1}); err != nil || m.commit() == nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/float64(n), "B/message")
		})
		b.Run(name("snapshot"), func(b *testing.B) {
			for b.Loop() {
				m.snapshot()
			}
		})
		b.Run(name("page"), func(b *testing.B) {
			var p mailstore.Page
			for b.Loop() {
				p.Rows = p.Rows[:0]
				m.page(imap.UIDSet{{Start: imap.UID(n), Stop: 1<<32 - 1}}, 1000, &p)
			}
		})
		b.Run(name("list anew"), func(b *testing.B) {
			for b.Loop() {
				if err := m.replace(&filled(n, 3).messages); err != nil && err != ErrBackwards || m.commit() != nil && err == nil {
					b.Fatal(err)
				}
			}
		})
	}
}
