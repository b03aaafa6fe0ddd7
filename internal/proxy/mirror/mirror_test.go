package mirror

import (
	"errors"
	"fmt"
	"runtime"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror/mirrortest"
	"github.com/starling-mail/starling/mailbox"
)

// TestMirrorProperty runs random histories. The server reports changes in order, but late, even
// between the rows of a listing. Three replicas must always reach the server's state. One applies
// each Change, one asks for the changes now and then, and one sometimes begins again with a
// snapshot.
func TestMirrorProperty(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := &mirrortest.Mailbox{Flags: map[imap.UID]mailbox.Flags{}, Next: 1, Vanish: rapid.Bool().Draw(t, "vanish")}
		m := New(Options{UIDValidity: 1, Start: 1})
		var follows, asks, visits mirrortest.Replica
		tell := func(most int) {
			for ; len(f.Pending) > 0 && most > 0; most-- {
				if _, err := m.Update(&f.Pending[0]); err != nil {
					t.Fatalf("%+v: %v", f.Pending[0], err)
				}
				f.Pending = f.Pending[1:]
			}
		}
		for range rapid.IntRange(1, 12).Draw(t, "rounds") {
			for range rapid.IntRange(0, 12).Draw(t, "steps") {
				f.Step(t)
				if rapid.IntRange(0, 3).Draw(t, "tell") == 0 {
					tell(3)
				}
			}
			if rapid.IntRange(0, 3).Draw(t, "listed anew") == 0 {
				var s List
				s.exists = uint32(len(f.UIDs))
				for i := range f.UIDs {
					if err := s.AddRow(f.Row(i)); err != nil {
						t.Fatal(err)
					}
				}
				f.Pending = nil
				if err := m.Replace(&s); err != nil {
					t.Fatal(err)
				}
			}
			tell(len(f.Pending))
			n, exists, last := m.Known()
			if int(exists) != len(f.UIDs) {
				t.Fatalf("%d messages, want %d", exists, len(f.UIDs))
			}
			if n < exists {
				for i := range f.UIDs {
					if f.UIDs[i] >= last { // the last known one is listed again
						if err := m.AddRow(f.Row(i)); err != nil {
							t.Fatal(err)
						}
					}
				}
			}
			first := m.modseq == 0
			if rapid.Bool().Draw(t, "visits early") && !first {
				visits.Reset(t, m)
			}
			c := m.Commit()
			switch {
			case first:
				follows.Reset(t, m)
				asks.Reset(t, m)
			case c != nil:
				follows.Apply(t, c)
				if c.ModSeq != c.Prev+1 || c.Merged || visits.ModSeq != 0 && visits.ModSeq > c.ModSeq {
					t.Fatalf("%+v", c)
				}
			}
			follows.Check(t, f, m.Snapshot().Counts)
			if rapid.IntRange(0, 2).Draw(t, "asks") == 0 {
				c, ok := m.ChangesSince(asks.ModSeq)
				if !ok {
					t.Fatalf("no changes since %d", asks.ModSeq)
				}
				asks.Apply(t, c)
				asks.Check(t, f, c.Counts)
			}
			if visits.ModSeq > 0 {
				c, ok := m.ChangesSince(visits.ModSeq)
				if !ok {
					t.Fatal("no changes since a snapshot")
				}
				visits.Apply(t, c)
				visits.Check(t, f, c.Counts)
			}
		}
		s := m.Snapshot()
		unseen := imap.UID(0)
		for _, u := range f.UIDs {
			if f.Flags[u].System&mailbox.Seen == 0 {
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
func filled(n, gap int) *Mirror {
	m := New(Options{UIDValidity: 1, Start: 1})
	m.messages.exists = uint32(n)
	for i := range n {
		_ = m.AddRow(&imapclient.Row{Num: uint32(i + 1), UID: imap.UID(i*gap + 1), HasFlags: true, Flags: mirrortest.Flags[i%len(mirrortest.Flags)]})
	}
	m.Commit()
	return m
}

// TestMirrorLog checks the limits of Changes and of the log: beyond them a tracker must read a
// snapshot.
func TestMirrorLog(t *testing.T) {
	m := filled(3*maxChangeRanges, 2)
	flag := func(from, to, step int, f mailbox.Flags) *mailbox.Change {
		for i := from; i < to; i += step {
			if _, err := m.Update(&imapclient.Update{Kind: imapclient.Fetched, Row: imapclient.Row{Num: uint32(i + 1), HasFlags: true, Flags: f}}); err != nil {
				t.Fatal(err)
			}
		}
		return m.Commit()
	}
	if c := flag(0, 3*maxChangeRanges, 1, mailbox.Flags{Keywords: "all"}); c == nil || !c.Truncated || c.Flags != nil || c.ModSeq != 2 {
		t.Fatalf("%+v", c)
	}
	if _, ok := m.ChangesSince(1); ok {
		t.Error("a change missing in the log was returned")
	}
	if c, ok := m.ChangesSince(2); !ok || c.Prev != 2 || c.ModSeq != 2 || c.Merged {
		t.Errorf("change %+v, want an empty one at the mod-sequence 2", c)
	}
	for i := range 20 {
		if c := flag(1000*i%10000, 1000*i%10000+1000, 1, mailbox.Flags{Keywords: fmt.Sprint(i)}); c == nil || c.Truncated || len(c.Flags[0].UIDs) != 1000 {
			t.Fatalf("%+v", c)
		}
	}
	floor := m.Snapshot().Floor
	if m.ranges > maxLogRanges || floor < 3 || floor > 18 {
		t.Errorf("%d ranges, all after %d", m.ranges, floor)
	}
	if _, ok := m.ChangesSince(floor - 1); ok {
		t.Error("changes before the floor were returned")
	}
	if c, ok := m.ChangesSince(m.modseq - 3); !ok || !c.Merged || len(c.Flags) != 3 {
		t.Errorf("change %+v, want three merged changes of flags", c)
	}
	if _, ok := m.ChangesSince(floor); ok {
		t.Error("a Change over the limit was returned")
	}
	if _, ok := m.ChangesSince(m.modseq + 1); ok {
		t.Error("changes since a future mod-sequence were returned")
	}
}

// TestMirrorNonsense checks that responses contradicting the known state are noticed.
func TestMirrorNonsense(t *testing.T) {
	uids := func(from, to imap.UID) imap.UIDSet { return imap.UIDSet{{Start: from, Stop: to}} }
	for _, u := range []imapclient.Update{
		{Kind: imapclient.Expunged, Num: 0},
		{Kind: imapclient.Expunged, Num: 11},
		{Kind: imapclient.Exists, Num: 9},
		{Kind: imapclient.Fetched, Row: imapclient.Row{Num: 0}},
		{Kind: imapclient.Fetched, Row: imapclient.Row{Num: 3, UID: 9, HasFlags: true}},
		{Kind: imapclient.Vanished, UIDs: uids(20, 20)},
		{Kind: imapclient.Vanished, UIDs: uids(10, 1<<32-1)},
		{Kind: imapclient.Vanished, UIDs: uids(3, 3), Truncated: true},
	} {
		m := filled(10, 1)
		if _, err := m.Update(&u); !errors.Is(err, ErrContradiction) {
			t.Errorf("%+v: %v", u, err)
		}
	}
	// EXPUNGE and VANISHED may also remove a message that was counted, but never listed.
	m := filled(10, 1)
	for _, u := range []imapclient.Update{
		{Kind: imapclient.Exists, Num: 12},
		{Kind: imapclient.Fetched, Row: imapclient.Row{Num: 12, HasFlags: true}},
		{Kind: imapclient.Expunged, Num: 12},
		{Kind: imapclient.Vanished, UIDs: uids(10, 11)},
	} {
		if _, err := m.Update(&u); err != nil {
			t.Errorf("%+v: %v", u, err)
		}
	}
	if n, exists, last := m.Known(); n != 9 || exists != 9 || last != 9 {
		t.Errorf("%d of %d up to %d", n, exists, last)
	}
	// UID 10 was expunged above. A listing with a new message 10 must lead to ErrBackwards.
	var s List
	s.exists = 10
	for i := range 10 {
		if err := s.AddRow(&imapclient.Row{Num: uint32(i + 1), UID: imap.UID(i + 1), HasFlags: true}); err != nil {
			t.Fatal(err)
		}
	}
	m.Commit()
	if err := m.Replace(&s); err != ErrBackwards {
		t.Error(err)
	}
	if c := m.Commit(); c != nil {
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
				if _, err := m.Update(&imapclient.Update{Kind: imapclient.Expunged, Num: uint32(i*7919)%m.messages.n + 1}); err != nil || m.Commit() == nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/float64(n), "B/message")
		})
		b.Run(name("snapshot"), func(b *testing.B) {
			for b.Loop() {
				m.Snapshot()
			}
		})
		b.Run(name("page"), func(b *testing.B) {
			var p mailstore.Page
			for b.Loop() {
				p.Rows = p.Rows[:0]
				m.Page(imap.UIDSet{{Start: imap.UID(n), Stop: 1<<32 - 1}}, 1000, &p)
			}
		})
		b.Run(name("list anew"), func(b *testing.B) {
			for b.Loop() {
				if err := m.Replace(&filled(n, 3).messages); err != nil && err != ErrBackwards || m.Commit() != nil && err == nil {
					b.Fatal(err)
				}
			}
		})
	}
}
