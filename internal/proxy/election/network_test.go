package election

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

const takeover = time.Second

// A network connects nodes in a synctest bubble.
type network struct {
	mu        sync.Mutex
	nodes     map[string]*node
	changed   chan struct{}
	random    *rand.Rand
	faults    float64                     // probability that a request is lost, late or unanswered
	requests  int                         // sent so far
	published map[mailbox.ModSeq][]string // the nodes that have published each change
	last      mailbox.ModSeq
}

// A node implements Peers. network.mu guards its flags.
type node struct {
	*Election
	network *network
	name    string
	older   bool // it refuses all requests
	hangs   bool // it neither sends nor answers, but stays a member
}

func newNetwork(t *testing.T, seed uint64, size int) (*network, []*node) {
	w := &network{
		nodes:     map[string]*node{},
		changed:   make(chan struct{}),
		random:    rand.New(rand.NewPCG(seed, 0)),
		published: map[mailbox.ModSeq][]string{},
	}
	var nodes []*node
	for i := range size {
		nodes = append(nodes, w.start(t, fmt.Sprint("n", i)))
	}
	elapse(takeover)
	return w, nodes
}

func (w *network) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// start adds a node, or replaces the one with this name.
func (w *network) start(t *testing.T, name string) *node {
	n := &node{network: w, name: name}
	n.Election = New(Options{Peers: n, Takeover: takeover, Separate: strings.HasPrefix(name, "separate"), Changed: func(mailbox.ID) {}, Publish: n.publish})
	t.Cleanup(n.Close)
	w.changeMembers(func() { w.nodes[name] = n })
	return n
}

func (w *network) kill(n *node) {
	w.changeMembers(func() { delete(w.nodes, n.name) })
	n.Close()
}

func (w *network) changeMembers(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	close(w.changed)
	w.changed = make(chan struct{})
}

// change lets nodes find a new change of a mailbox, and returns its number.
func (w *network) change(box mailbox.ID, finders ...*node) mailbox.ModSeq {
	w.last++
	event := mailbox.ChangeEvent(&mailbox.Change{Mailbox: box, ModSeq: w.last})
	for _, n := range finders {
		if n.Submit(event) {
			n.publish([]mailbox.Event{event})
		}
	}
	return w.last
}

// publishers returns the nodes that have published a change.
func (w *network) publishers(change mailbox.ModSeq) (names []string) {
	w.locked(func() { names = slices.Clone(w.published[change]) })
	return names
}

// countRequests returns the number of requests that are sent during f and a minute after it.
func (w *network) countRequests(f func()) (count int) {
	w.locked(func() { w.requests = 0 })
	f()
	elapse(time.Minute)
	w.locked(func() { count = w.requests })
	return count
}

func (n *node) publish(events []mailbox.Event) {
	w := n.network
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range events {
		w.published[e.Change.ModSeq] = append(w.published[e.Change.ModSeq], n.name)
	}
}

func (n *node) Self() string { return n.name }

func (n *node) Others() (names []string) {
	n.network.locked(func() { names = slices.Sorted(maps.Keys(n.network.nodes)) })
	return slices.DeleteFunc(names, func(name string) bool { return name == n.name })
}

func (n *node) Changed() (changed <-chan struct{}) {
	n.network.locked(func() { changed = n.network.changed })
	return changed
}

// A fate is what happens to a request.
type fate int

const (
	delivered fate = iota
	lost
	late // it arrives after its sender has given up
	replyLost
	refused
	unreachable
)

func (n *node) fateOf(to string) (fate, *node) {
	w := n.network
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requests++
	other := w.nodes[to]
	switch {
	case other == nil:
		return unreachable, nil
	case other.older:
		return refused, other
	case other.hangs || n.hangs:
		return lost, other
	case w.random.Float64() < w.faults:
		return lost + fate(w.random.IntN(3)), other
	}
	return delivered, other
}

func (n *node) Ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	fate, other := n.fateOf(to)
	elapse(time.Millisecond)
	switch fate {
	case delivered:
		reply, err := other.Answer(n.name, request)
		elapse(time.Millisecond)
		return reply, err
	case refused:
		return nil, &mailbox.Error{Kind: mailbox.Cannot}
	case unreachable:
		return nil, errors.New("no such node")
	case late:
		time.AfterFunc(2*takeover, func() {
			if n.running.Err() == nil { // streams end with their process
				other.Answer(n.name, request)
			}
		})
	case replyLost:
		other.Answer(n.name, request)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}
