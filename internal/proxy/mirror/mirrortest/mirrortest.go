// Package mirrortest has the models for tests of mirrors: a mailbox on a server, and a tracker's copy.
package mirrortest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A Mailbox is a mailbox whose server does not number changes, with the responses that it still
// has to send to a client.
type Mailbox struct {
	UIDs    []imap.UID
	Flags   map[imap.UID]mailbox.Flags
	Next    imap.UID
	Vanish  bool // report expunges with VANISHED
	Pending []imapclient.Update
	ModSeq  mailbox.ModSeq // of a server with CONDSTORE, where an expunge gets no mod-sequence
	ModSeqs map[imap.UID]mailbox.ModSeq
}

// Flags are the combinations that Step chooses from.
var Flags = []mailbox.Flags{{}, {System: mailbox.Seen}, {System: mailbox.Seen | mailbox.Deleted}, {Keywords: "a"}, {System: mailbox.Flagged, Keywords: "a B"}}

// Step makes one random change.
func (f *Mailbox) Step(t *rapid.T) {
	what := rapid.IntRange(0, 9).Draw(t, "what")
	switch {
	case what < 4 || len(f.UIDs) == 0:
		f.Next += imap.UID(rapid.SampledFrom([]int{0, 0, 0, 1, 1000}).Draw(t, "gap"))
		f.UIDs = append(f.UIDs, f.Next)
		f.Flags[f.Next] = rapid.SampledFrom(Flags).Draw(t, "flags")
		f.Number(f.Next)
		f.Next++
		f.Pending = append(f.Pending, imapclient.Update{Kind: imapclient.Exists, Num: uint32(len(f.UIDs)), Row: imapclient.Row{UID: f.Next - 1}})
	case what < 7:
		i := rapid.IntRange(0, len(f.UIDs)-1).Draw(t, "flagged")
		uid := f.UIDs[i]
		f.Flags[uid] = rapid.SampledFrom(Flags).Draw(t, "flags")
		f.Number(uid)
		u := imapclient.Update{Kind: imapclient.Fetched, Row: imapclient.Row{Num: uint32(i + 1), HasFlags: true, Flags: f.Flags[uid]}}
		if rapid.Bool().Draw(t, "with UID") {
			u.Row.UID = uid
		}
		f.Pending = append(f.Pending, u)
	default:
		i := rapid.IntRange(0, len(f.UIDs)-1).Draw(t, "expunged")
		u := imapclient.Update{Kind: imapclient.Expunged, Num: uint32(i + 1)}
		if f.Vanish {
			u = imapclient.Update{Kind: imapclient.Vanished, UIDs: imap.UIDSet{{Start: f.UIDs[i], Stop: f.UIDs[i]}}}
		}
		f.Pending = append(f.Pending, u)
		delete(f.Flags, f.UIDs[i])
		f.UIDs = slices.Delete(f.UIDs, i, i+1)
	}
}

// Number gives a changed message the next mod-sequence.
func (f *Mailbox) Number(uid imap.UID) {
	if f.ModSeqs == nil {
		f.ModSeqs = map[imap.UID]mailbox.ModSeq{}
	}
	f.ModSeq++
	f.ModSeqs[uid] = f.ModSeq
}

// Row returns the FETCH response for message number i+1.
func (f *Mailbox) Row(i int) *imapclient.Row {
	return &imapclient.Row{Num: uint32(i + 1), UID: f.UIDs[i], HasFlags: true, Flags: f.Flags[f.UIDs[i]]}
}

// A Replica is a tracker's copy of the mailbox: flags by UID.
type Replica struct {
	ModSeq mailbox.ModSeq
	Flags  map[imap.UID]mailbox.Flags
}

// Apply applies a Change, which must leave no gap.
func (r *Replica) Apply(t *rapid.T, c *mailbox.Change) {
	if c.Prev > r.ModSeq || c.ModSeq < r.ModSeq {
		t.Fatalf("change from %d to %d does not follow %d", c.Prev, c.ModSeq, r.ModSeq)
	}
	for _, u := range list(c.Added) {
		if _, ok := r.Flags[u]; !ok {
			r.Flags[u] = mailbox.Flags{}
		}
	}
	for _, f := range c.Flags {
		for _, u := range list(f.UIDs) {
			if _, ok := r.Flags[u]; ok {
				r.Flags[u] = f.Flags
			}
		}
	}
	for _, u := range list(c.Expunged) {
		delete(r.Flags, u)
	}
	r.ModSeq = c.ModSeq
}

// A Reader is a mirror.Mirror, whose own tests import this package.
type Reader interface {
	Snapshot() *mailstore.Snapshot
	Page(uids imap.UIDSet, limit int, p *mailstore.Page)
}

// Reset replaces the replica by the content of the mirror's snapshot and pages.
func (r *Replica) Reset(t *rapid.T, m Reader) {
	s := m.Snapshot()
	*r = Replica{s.ModSeq, map[imap.UID]mailbox.Flags{}}
	var p mailstore.Page
	for from := imap.UID(1); ; from = p.Rows[len(p.Rows)-1].UID + 1 {
		p.Rows = p.Rows[:0]
		m.Page(imap.UIDSet{{Start: from, Stop: 1<<32 - 1}}, 3, &p)
		for _, row := range p.Rows {
			r.Flags[row.UID] = row.Flags
		}
		if !p.More {
			break
		}
	}
	if got := slices.Sorted(maps.Keys(r.Flags)); !slices.Equal(got, list(s.UIDs)) {
		t.Fatalf("pages have %v, the snapshot %v", got, s.UIDs)
	}
}

// Check compares the replica and counts with the mailbox.
func (r *Replica) Check(t *rapid.T, f *Mailbox, counts mailbox.Counts) {
	if !maps.Equal(r.Flags, f.Flags) {
		t.Fatalf("known %v\nthere %v", r.Flags, f.Flags)
	}
	want := mailbox.Counts{UIDNext: f.Next}
	for _, x := range f.Flags {
		want.Messages++
		if x.System&mailbox.Seen == 0 {
			want.Unseen++
		}
		if x.System&mailbox.Deleted != 0 {
			want.Deleted++
		}
	}
	counts.UIDNext = max(counts.UIDNext, f.Next)
	if counts != want {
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
