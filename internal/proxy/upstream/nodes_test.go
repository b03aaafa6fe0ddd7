package upstream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A testCluster has several nodes in front of one server. They exchange events without delay.
type testCluster struct {
	mu        sync.Mutex
	nodes     map[string]*testNode
	unreached map[string]bool // these nodes do not receive events
	alone     string          // this node and the others do not see each other
	changed   chan struct{}
}

// testPeers implements Peers for one node of a testCluster.
type testPeers struct {
	cluster *testCluster
	name    string
}

func newTestCluster(t *testing.T, addr string, names ...string) *testCluster {
	w := &testCluster{nodes: map[string]*testNode{}, unreached: map[string]bool{}, changed: make(chan struct{})}
	for _, name := range names {
		n := newTestNode(t, addr, func(o *StoreOptions) {
			o.Peers, o.Takeover = testPeers{w, name}, 10*time.Second
			own := o.Publish
			o.Publish = func(events []mailbox.Event) {
				own(events)
				w.tell(name, events)
			}
			o.Hints = o.Publish
		})
		w.mu.Lock()
		w.nodes[name] = n
		w.membersChanged()
		w.mu.Unlock()
	}
	return w
}

// membersChanged announces that the set of nodes has changed. mu is held.
func (w *testCluster) membersChanged() {
	close(w.changed)
	w.changed = make(chan struct{})
}

func (w *testCluster) tell(from string, events []mailbox.Event) {
	w.mu.Lock()
	var to []*testNode
	for name, n := range w.nodes {
		if name != from && !w.unreached[name] && w.nodes[from] != nil {
			to = append(to, n)
		}
	}
	w.mu.Unlock()
	for _, n := range to {
		n.bus.Receive(events)
	}
}

// kill removes a node. Its later events reach no other node.
func (w *testCluster) kill(name string) {
	w.mu.Lock()
	delete(w.nodes, name)
	w.membersChanged()
	w.mu.Unlock()
}

func (c testPeers) Self() string { return c.name }

func (c testPeers) Others() []string {
	c.cluster.mu.Lock()
	defer c.cluster.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.cluster.nodes)), func(name string) bool { return name == c.name || c.cluster.parted(c.name, name) })
}

// parted reports whether two nodes do not see each other. mu is held.
func (w *testCluster) parted(a, b string) bool { return a == w.alone || b == w.alone }

func (c testPeers) Changed() <-chan struct{} {
	c.cluster.mu.Lock()
	defer c.cluster.mu.Unlock()
	return c.cluster.changed
}

func (c testPeers) Ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	c.cluster.mu.Lock()
	n := c.cluster.nodes[to]
	if c.cluster.nodes[c.name] == nil || c.cluster.parted(c.name, to) {
		n = nil
	}
	c.cluster.mu.Unlock()
	if n == nil {
		return nil, errors.New("there is no such node")
	}
	return n.store.Answer(ctx, c.name, request)
}

// until waits until f returns true.
func until(t *testing.T, what string, f func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for late := time.After(testTimeout); !f(); {
		select {
		case <-tick.C:
		case <-late:
			t.Fatal("never: " + what)
		}
	}
}

// watching returns the number of this node's connections that watch ada's mailboxes.
func (s *testNode) watching() int { return s.store.Stats()[0].Watching }

// publisher waits until exactly one node publishes the changes of a mailbox, and returns it.
func (w *testCluster) publisher(t *testing.T, id mailbox.ID) string {
	t.Helper()
	var publishers []string
	until(t, "one publisher", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		publishers = nil
		for name, n := range w.nodes {
			if b, err := n.store.box(n.context(), id, "test"); err == nil && b.isPublisher.Load() {
				publishers = append(publishers, name)
			}
		}
		return len(publishers) == 1
	})
	return publishers[0]
}

// TestOnePublisher checks that one of three nodes publishes the changes of a mailbox. All nodes
// must get the changes made through any of them or directly on the server, and a writer must get
// the resulting Change. When the publisher dies, even during changes, another node must take over
// without missing a change.
func TestOnePublisher(t *testing.T) {
	eachServer(t, func(t *testing.T, addr string) {
		direct1, direct2 := direct(t, addr), direct(t, addr)
		other, _ := another(t, direct1)
		sel := imapclient.Select{Mailbox: "INBOX"}
		do(t, direct1, &sel)
		w := newTestCluster(t, addr, "a", "b", "c")
		sessions := map[string]*liveSession{}
		for name, n := range w.nodes {
			sessions[name] = n.open(n.box("INBOX"))
		}
		id := w.nodes["a"].box("INBOX").ID
		all := func() {
			t.Helper()
			want := truth(t, direct1, "INBOX")
			for name := range w.nodes {
				sessions[name].becomes(t, want)
			}
		}
		for len(w.nodes) > 1 {
			publisher := w.publisher(t, id)
			disturb(t, direct1, "INBOX", other, 10, rand.New(rand.NewPCG(1, uint64(len(w.nodes)))))
			do(t, direct1, appendTo("INBOX"))
			all()
			for name, n := range w.nodes {
				word, op := imap.Flag(fmt.Sprintf("%s%d", name, len(w.nodes))), imap.StoreFlagsAdd
				if !slices.Contains(sel.Permanent, imap.FlagWildcard) {
					word, op = map[string]imap.Flag{"a": imap.FlagAnswered, "b": imap.FlagDraft, "c": imap.FlagFlagged}[name], imap.StoreFlagsSet
				}
				f, err := n.store.UpdateFlags(n.context(), id, imap.UIDSet{{Start: 1, Stop: 1 << 31}}, mailstore.FlagUpdate{Op: op, Flags: mailbox.NewFlags(word)})
				if err != nil || f.Change == nil {
					t.Fatalf("%s (publisher %s): %v", name, publisher, err)
				}
				if err := sessions[name].view.ReachChange(t.Context(), f.Change); err != nil {
					t.Error(err)
				}
				for uid, flags := range sessions[name].sees(t) {
					if !flags.Has(word) {
						t.Errorf("%s (publisher %s) does not see its own change of message %d: %v, %+v", name, publisher, uid, flags, f.Change)
					}
				}
			}
			all()
			var writers sync.WaitGroup
			writers.Go(func() { disturb(t, direct1, "INBOX", other, 15, rand.New(rand.NewPCG(3, 3))) })
			writers.Go(func() { disturb(t, direct2, "INBOX", other, 15, rand.New(rand.NewPCG(4, 4))) })
			w.kill(publisher)
			writers.Wait()
			all()
		}
	})
}

// TestSnapshotIsNew checks that a snapshot on any node has all earlier changes, even those that the
// server has not reported yet.
func TestSnapshotIsNew(t *testing.T) {
	eachServer(t, func(t *testing.T, addr string) {
		c, writer := direct(t, addr), direct(t, addr)
		w := newTestCluster(t, addr, "a", "b")
		for _, n := range w.nodes {
			n.open(n.box("INBOX"))
		}
		id := w.nodes["a"].box("INBOX").ID
		w.publisher(t, id)
		for i := range 5 {
			for name, n := range w.nodes {
				do(t, writer, appendTo("INBOX"))
				want := truth(t, c, "INBOX")
				if s, err := n.store.Snapshot(n.context(), id); err != nil || int(s.Counts.Messages) != len(want) {
					t.Fatalf("%s, at the %dth time: %+v, %v; there are %d", name, i+1, s, err, len(want))
				}
			}
		}
	})
}
