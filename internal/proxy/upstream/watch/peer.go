package watch

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// A peer is another node. Table.mu guards all fields that change.
type peer struct {
	name string
	hash uint64
	stop context.CancelFunc
	wake chan struct{} // there is something to send

	// Received from the peer.
	instance uint64               // identifies its process; valid if last > 0
	last     uint64               // number of the last request applied; 0: the node must send its whole list
	list     map[mailbox.ID]state // the mailboxes that it watches
	old      map[mailbox.ID]state // its previous list, valid for mailboxes missing in list, until the new list is complete; then nil
	whole    bool                 // list and old together are complete
	view     []string             // names of the nodes that it sees, sorted, without duplicates
	heard    time.Time

	// Sent to the peer.
	base     uint64       // number of the last request that it answered; 0: it needs the whole list
	listed   bool         // rest and at are initialised for sending the whole list
	rest     []mailbox.ID // mailboxes of the whole list that are still to be sent
	at       uint64       // value of Table.number up to which changes were sent
	viewSent uint64       // value of Table.view that was sent last
	answered time.Time    // time of its last positive answer
	failures int          // requests in a row without success

	seen bool // it takes part in elections
}

// state returns the state of box at p. Table.mu is held.
func (p *peer) state(box mailbox.ID) state {
	if s, ok := p.list[box]; ok || p.old == nil {
		return s
	}
	return p.old[box]
}

// sees reports whether p sees the node. Table.mu is held.
func (p *peer) sees(node string) bool {
	_, ok := slices.BinarySearch(p.view, node)
	return ok
}

// forget drops all data received from p. Table.mu is held.
func (p *peer) forget() {
	p.instance = 0
	p.last = 0
	p.whole = false
	p.view = nil
	p.list = nil
	p.old = nil
}

// peer returns the node with this name, or nil. mu is held.
func (t *Table) peer(name string) *peer {
	i, ok := t.find(name)
	if !ok {
		return nil
	}
	return t.peers[i]
}

func (t *Table) find(name string) (int, bool) {
	return slices.BinarySearchFunc(t.peers, name, func(p *peer, name string) int { return strings.Compare(p.name, name) })
}

// wakeAll wakes all senders, so that they send new changes. mu is held.
func (t *Table) wakeAll() {
	for _, p := range t.peers {
		pause.Wake(p.wake)
	}
}

// run follows changes of the cluster's nodes, drops silent nodes from elections, and lets nodes try
// again after Options.Retry.
func (t *Table) run() {
	timer := time.NewTimer(t.o.Takeover)
	defer timer.Stop()
	for {
		changed := t.o.Peers.Changed() // before Others, so that no change in between is missed
		t.follow(t.o.Peers.Others())
		t.mu.Lock()
		now := time.Now()
		t.allowRetries(now)
		quiet := t.updateSeen(now)
		stale := t.stale
		t.stale = false
		t.mu.Unlock()
		if stale {
			t.each(t.updateLeader)
		}
		timer.Reset(quiet)
		select {
		case <-changed:
		case <-timer.C:
		case <-t.rearm:
		case <-t.running.Done():
			return
		}
	}
}

// follow adds new nodes, and removes nodes that have left the cluster, with their lists.
func (t *Table) follow(others []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	missed := false
	t.peers = slices.DeleteFunc(t.peers, func(p *peer) bool {
		if slices.Contains(others, p.name) {
			return false
		}
		p.stop()
		missed = missed || p.seen
		p.seen = false
		return true
	})
	for _, name := range others {
		i, ok := t.find(name)
		if ok || name == t.self || len(name) > maxName {
			continue
		}
		p := &peer{name: name, hash: hash(name), wake: make(chan struct{}, 1)}
		var ctx context.Context
		ctx, p.stop = context.WithCancel(t.running)
		t.peers = slices.Insert(t.peers, i, p)
		t.work.Go(func() { t.send(ctx, p) })
	}
	if missed {
		t.seenChanged()
	}
}
