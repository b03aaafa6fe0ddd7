package storetest

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// told records the events of a store.
type told struct {
	mu     sync.Mutex
	events []mailbox.Event
	line   map[mailbox.ID]uint64
}

func (p *told) publish(events []mailbox.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.events = append(p.events, events...)
}

// all returns the events published so far.
func (p *told) all() []mailbox.Event {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.events)
}

// kinds returns short descriptions of the events after the first n.
func (p *told) kinds(n int) (list []string) {
	names := map[mailbox.EventKind]string{
		mailbox.EventChanged: "changed", mailbox.EventCreated: "created", mailbox.EventDeleted: "deleted", mailbox.EventRenamed: "renamed",
		mailbox.EventSubscribed: "subscribed", mailbox.EventUnsubscribed: "unsubscribed", mailbox.EventUIDValidityChanged: "uidvalidity",
		mailbox.EventQuotaWarning: "warning", mailbox.EventQuotaChanged: "quota", mailbox.EventCredentialsChanged: "credentials",
	}
	for _, e := range p.all()[n:] {
		s := names[e.Kind]
		if e.OldName != "" {
			s += " " + e.OldName
		}
		if e.Name != "" {
			s += " " + e.Name
		}
		if c := e.Change; c != nil {
			s += fmt.Sprintf(" +%d -%d", size(c.Added), size(c.Expunged))
		}
		list = append(list, s)
	}
	return list
}

func (p *told) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.events)
}

func size(set imap.UIDSet) (n int) {
	for _, r := range set {
		n += int(r.Stop-r.Start) + 1
	}
	return n
}

// A model is a mailbox reconstructed from its Changes.
type model struct {
	name   string
	modseq mailbox.ModSeq
	flags  map[imap.UID]mailbox.Flags
	counts mailbox.Counts
	known  bool // a Change has set counts
}

// apply applies a Change as a Tracker does.
func (m *model) apply(c *mailbox.Change) {
	added, _ := c.Added.Nums()
	for _, uid := range added {
		m.flags[uid] = mailbox.Flags{}
	}
	for _, fc := range c.Flags {
		uids, _ := fc.UIDs.Nums()
		for _, uid := range uids {
			if _, ok := m.flags[uid]; ok {
				m.flags[uid] = fc.Flags
			}
		}
	}
	gone, _ := c.Expunged.Nums()
	for _, uid := range gone {
		delete(m.flags, uid)
	}
	m.modseq, m.counts, m.known = c.ModSeq, c.Counts, true
}

// verify replays all published events and compares the result with the store: the Changes form a
// chain without gaps, and are correct.
func (f *fixture) verify() {
	f.Helper()
	if f.done || f.Failed() {
		return
	}
	boxes, deleted := make(map[mailbox.ID]*model), make(map[mailbox.ID]*model)
	var line uint64
	for i, e := range f.told.all() {
		if e.Account.IsZero() {
			f.Errorf("event %d has no account: %+v", i, e)
		}
		switch e.Kind {
		case mailbox.EventCreated:
			boxes[e.Mailbox] = deleted[e.Mailbox] // it may be restored with its messages
			if boxes[e.Mailbox] == nil {
				boxes[e.Mailbox] = &model{name: e.Name, modseq: 1, flags: make(map[imap.UID]mailbox.Flags)}
			}
		case mailbox.EventRenamed:
			boxes[e.Mailbox].name = e.Name
		case mailbox.EventDeleted:
			deleted[e.Mailbox] = boxes[e.Mailbox]
			delete(boxes, e.Mailbox)
		case mailbox.EventChanged:
			c, m := e.Change, boxes[e.Mailbox]
			if m == nil {
				f.Fatalf("event %d is for a mailbox that does not exist", i)
			}
			if line == 0 {
				line = c.Line
			}
			follows := c.Prev == m.modseq && c.ModSeq > c.Prev && c.Line == line && c.Line != 0
			if !follows || c.Mailbox != e.Mailbox || c.Account != e.Account || c.Truncated {
				f.Fatalf("event %d does not follow modseq %d of line %d: %+v", i, m.modseq, line, c)
			}
			if !slices.Equal(c.Added, sorted(c.Added)) || !slices.Equal(c.Expunged, sorted(c.Expunged)) {
				f.Errorf("event %d has sets out of order: %v %v", i, c.Added, c.Expunged)
			}
			m.apply(c)
		}
	}
	for id, m := range boxes {
		snap, err := f.store.Snapshot(f.ctx, id)
		if err != nil {
			f.Errorf("mailbox %q: %v", m.name, err)
			continue
		}
		rows := f.rows(id, mailstore.FieldFlags|mailstore.FieldSize)
		f.compare(m, snap, rows)
	}
}

// compare compares a mailbox with its model, and its counts with its messages.
func (f *fixture) compare(m *model, snap *mailstore.Snapshot, rows []mailstore.Row) {
	f.Helper()
	what := fmt.Sprintf("mailbox %q", m.name)
	f.equal(what+": name", snap.Name, m.name)
	f.equal(what+": modseq", snap.ModSeq, m.modseq)
	if m.known {
		f.counts(m.counts, snap.Counts)
	}
	uids := slices.Sorted(maps.Keys(m.flags))
	f.equal(what+": uids", snap.UIDs, imap.UIDSetNum(uids...))
	is := mailbox.Counts{UIDNext: snap.Counts.UIDNext}
	var have []imap.UID
	for _, r := range rows {
		have = append(have, r.UID)
		if want := m.flags[r.UID]; r.Flags != want {
			f.Errorf("%s: message %d has the flags %v, but by the events it has %v", what, r.UID, r.Flags, want)
		}
		if r.ModSeq > snap.ModSeq || r.ModSeq < 1 || r.UID >= is.UIDNext {
			f.Errorf("%s: message %d has ModSeq %d; the mailbox has ModSeq %d and UIDNEXT %d",
				what, r.UID, r.ModSeq, snap.ModSeq, is.UIDNext)
		}
		is.Messages++
		is.Size += r.Size
		if r.Flags.System&mailbox.Seen == 0 {
			is.Unseen++
		}
		if r.Flags.System&mailbox.Deleted != 0 {
			is.Deleted++
			is.DeletedSize += r.Size
		}
	}
	if !slices.Equal(have, uids) {
		f.Errorf("%s: the page has %d messages, want %d", what, len(have), len(uids))
	}
	f.counts(snap.Counts, is)
}

// sorted returns the set in its canonical form: ascending, disjoint, merged.
func sorted(set imap.UIDSet) imap.UIDSet {
	var s imap.UIDSet
	s.AddSet(set)
	return s
}
