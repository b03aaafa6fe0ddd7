package watch

import (
	"encoding/binary"
	"hash/fnv"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// A ballot elects the leader among the nodes passed to put: the node in the best state. Among nodes
// in the same state, the highest weight wins.
type ballot struct {
	node   string
	best   state
	weight uint64
}

func (b *ballot) put(node string, hash uint64, box mailbox.ID, s state) {
	if s == absent || s < b.best {
		return
	}
	w := weight(hash, box)
	if s == b.best && (w < b.weight || w == b.weight && node > b.node) {
		return
	}
	*b = ballot{node, s, w}
}

// hash returns the hash of a node's name. weight returns the weight of a node for a mailbox. Both
// are pseudo-random, and the same on all nodes.
func hash(node string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(node)) //nolint:errcheck // never fails
	return mix(h.Sum64())
}

func weight(hash uint64, box mailbox.ID) uint64 {
	return mix(mix(hash^binary.LittleEndian.Uint64(box[:8])) ^ binary.LittleEndian.Uint64(box[8:]))
}

// mix is the finalizer of SplitMix64: each bit of the result depends on all of x.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// elect returns the leader of box in this node's view, or in that of p unless p is nil. It ignores
// the nodes that only p sees, because their lists may be unknown here. So this node may wrongly
// conclude that it wins in p's view, but not that it loses. mu is held.
func (t *Table) elect(box mailbox.ID, p *peer) (string, bool) {
	var b ballot
	b.put(t.self, t.hash, box, t.local[box].state)
	for _, q := range t.seen {
		if p == nil || q == p || p.sees(q.name) {
			b.put(q.name, q.hash, box, q.state(box))
		}
	}
	return b.node, b.best != absent
}

// wins reports whether this node is the leader of box, in its own view or in the view of another
// node that watches box. mu is held.
func (t *Table) wins(box mailbox.ID) bool {
	winsFor := func(p *peer) bool {
		node, _ := t.elect(box, p)
		return node == t.self
	}
	if winsFor(nil) {
		return true
	}
	return slices.ContainsFunc(t.diverging, func(p *peer) bool {
		return p.state(box) != absent && p.sees(t.self) && winsFor(p)
	})
}

// updateSeen finds out which other nodes take part in elections now: the nodes that have sent their
// whole list and were not silent for longer than Options.Takeover. If this has changed, all leaders
// are elected again. updateSeen returns the time until the first of these nodes drops out if it
// stays silent. mu is held.
func (t *Table) updateSeen(now time.Time) time.Duration {
	quiet := t.o.Takeover
	changed := false
	for _, p := range t.peers {
		left := t.o.Takeover - now.Sub(p.heard)
		left = min(left, t.o.Takeover-now.Sub(p.answered))
		seen := p.whole && left > 0
		if seen {
			quiet = min(quiet, left)
		}
		if seen == p.seen {
			continue
		}
		p.seen, changed = seen, true
		switch {
		case seen:
			pause.Wake(t.rearm) // this node may be the next to drop out
			t.o.Log.Info().Str("peer", p.name).Msg("node takes part in elections")
		case p.whole:
			t.o.Log.Warn().Str("peer", p.name).Msg("node is silent: others send the webhooks of its mailboxes")
		default: // it has started again, and its list is incomplete
		}
	}
	if changed {
		t.seenChanged()
	}
	return quiet
}

// seenChanged updates the table after a node has begun or ceased to take part in elections. mu is
// held.
func (t *Table) seenChanged() {
	t.seen = slices.Clone(t.peers)
	t.seen = slices.DeleteFunc(t.seen, func(p *peer) bool { return !p.seen })
	t.view++
	t.wakeAll()
	t.compareViews()
	t.updateAllSoon()
}

// compareViews finds the nodes whose view, that is, the set of nodes that they see, differs from
// this node's. mu is held.
func (t *Table) compareViews() {
	t.diverging = nil
	for _, p := range t.seen {
		same := len(p.view) == len(t.seen) && p.sees(t.self)
		for _, q := range t.seen {
			same = same && (q == p || p.sees(q.name))
		}
		if !same {
			t.diverging = append(t.diverging, p)
		}
	}
}
