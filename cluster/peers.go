package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/base/pause"
)

// Peers are the other nodes to which a Node can send requests now.
type Peers struct{ n *Node }

// Peers returns the other nodes to which this node can send requests.
func (n *Node) Peers() Peers { return Peers{n} }

// Self returns this node's name.
func (p Peers) Self() string { return p.n.o.Name }

// Others returns the sorted names of the other nodes that accept requests, and have open streams in
// both directions or answer messages. A killed node disappears as soon as its operating system has
// closed the streams, or with the next message, and a silent one after the streams' timeout.
func (p Peers) Others() []string {
	r := &p.n.peerList
	r.mu.Lock()
	defer r.mu.Unlock()
	names := make([]string, len(r.list))
	for i, l := range r.list {
		names[i] = l.name
	}
	return names
}

// Changed returns a channel that closes at the next change of Others. It also closes when a broken
// stream to or from one of these nodes is open again, because requests may have been lost, or the
// node may be a new instance. To miss no change, call Changed before Others.
func (p Peers) Changed() <-chan struct{} {
	r := &p.n.peerList
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// Ask calls Node.Ask.
func (p Peers) Ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	return p.n.Ask(ctx, to, request)
}

// A peerList holds the nodes that accept requests, as last reported to callers of Changed.
type peerList struct {
	mu      sync.Mutex
	list    []streamPair // sorted by name
	changed chan struct{}
}

// A streamPair identifies the two streams between this node and another one, or a session of their
// messengers.
type streamPair struct {
	name     string
	instance uint64
	out, in  uint64 // numbers of the streams to and from the node; or the session and 0
}

// updatePeerList finds the nodes that accept requests now. It is called whenever these nodes may
// have changed.
func (n *Node) updatePeerList() {
	r := &n.peerList
	r.mu.Lock()
	defer r.mu.Unlock()
	var list []streamPair
	n.mu.RLock()
	for name, p := range n.peers {
		if !n.closing && p.askable() {
			list = append(list, streamPair{name, p.member.Instance, p.connects.Load(), p.inbound.hellos.Load()})
		}
	}
	for name, s := range n.messengers {
		p := n.peers[name]
		hasStreams := p != nil && p.askable()
		if !n.closing && !hasStreams && s.askable() {
			list = append(list, streamPair{name, s.member.Instance, s.confirmed.Load(), 0})
		}
		pause.Wake(s.wake) // it may be needed now, or no longer
	}
	n.mu.RUnlock()
	slices.SortFunc(list, func(a, b streamPair) int { return cmp.Compare(a.name, b.name) })
	// A stream may have opened or broken between the two loops.
	list = slices.CompactFunc(list, func(a, b streamPair) bool { return a.name == b.name })
	if !slices.Equal(list, r.list) {
		r.list = list
		close(r.changed)
		r.changed = make(chan struct{})
	}
}
