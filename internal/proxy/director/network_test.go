package director

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A network connects nodes in a bubble of testing/synctest. Only the test's goroutine starts, changes
// and kills nodes.
type network struct {
	t        *testing.T
	folder   string
	settings map[string]Settings // of each node, also after its end
	// tamper, if set, may change a request for votes and returns a function that changes the reply.
	tamper func(*request) func(*reply)

	mu        sync.Mutex
	r         *rand.Rand
	lossy     bool // requests are lost, late, or handled although the answer is lost
	nodes     map[string]*Director
	cut       map[[2]string]bool       // from a node to a node or a server
	suspended map[string]chan struct{} // closed when the node continues
	changed   chan struct{}
	reports   int // sent so far
}

const (
	lease     = 10 * time.Second
	movePause = time.Second
	veryLate  = 8 * time.Second
)

var testServers = []string{"a", "b", "c"}

// inBubble runs a test with a network whose time is fake.
func inBubble(t *testing.T, seed uint64, test func(*testing.T, *network)) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		n := &network{t: t, folder: t.TempDir(), settings: map[string]Settings{}, r: rand.New(rand.NewPCG(seed, 1)), nodes: map[string]*Director{},
			cut: map[[2]string]bool{}, suspended: map[string]chan struct{}{}, changed: make(chan struct{})}
		test(t, n)
		for name := range n.settings {
			n.kill(name)
		}
		time.Sleep(veryLate)
	})
}

// change changes the network.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	close(n.changed)
	n.changed = make(chan struct{})
}

func (n *network) node(name string) *Director {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.nodes[name]
}

// configure changes the settings of a node, also while it runs. At first it has a pool and no voters.
func (n *network) configure(name string, change func(*Settings)) {
	s, ok := n.settings[name]
	if !ok {
		s = Settings{Lease: lease, Pause: movePause, Rate: 100, Pools: []Pool{{Name: "pool", Servers: testServers, Probe: func(ctx context.Context, _ health.Service, address string) health.Result {
			n.mu.Lock()
			cut := n.cut[[2]string{name, address}]
			n.mu.Unlock()
			if cut {
				<-ctx.Done()
				return health.Result{Outcome: health.Timeout, Err: ctx.Err()}
			}
			return resultOK
		}}}}
	}
	s.Pools = slices.Clone(s.Pools)
	change(&s)
	if n.settings[name] = s; n.node(name) != nil {
		n.node(name).Configure(s)
	}
}

func voters(names ...string) func(*Settings) { return func(s *Settings) { s.Voters = names } }

func (n *network) start(name string) *Director {
	clock := func() time.Duration {
		n.await(name)
		return bubbleClock()
	}
	d := mustNew(n.t, Options{Settings: n.settings[name], Peers: peers{n, name}, Clock: clock, LeaseFile: filepath.Join(n.folder, name)})
	n.change(func() { n.nodes[name] = d })
	return d
}

// startAll starts nodes of which the first three vote, and waits until they do.
func (n *network) startAll(names ...string) (list []*Director) {
	for _, name := range names {
		n.configure(name, voters(names[:min(len(names), 3)]...))
		list = append(list, n.start(name))
	}
	time.Sleep(2 * lease)
	synctest.Wait() // for the probes that are due at this moment
	return list
}

// kill ends a node. Its last messages may be lost.
func (n *network) kill(name string) {
	if d := n.node(name); d != nil {
		n.change(func() { delete(n.nodes, name) })
		n.resume(name)
		d.Close()
	}
}

// suspend stops each goroutine of a node as soon as it reads the clock or uses the network.
func (n *network) suspend(name string) {
	n.change(func() {
		if n.suspended[name] == nil {
			n.suspended[name] = make(chan struct{})
		}
	})
}

func (n *network) resume(name string) {
	n.change(func() {
		if c := n.suspended[name]; c != nil {
			close(c)
			delete(n.suspended, name)
		}
	})
}

// await waits while a node is suspended.
func (n *network) await(name string) {
	n.mu.Lock()
	c := n.suspended[name]
	n.mu.Unlock()
	if c != nil {
		<-c
	}
}

// separate cuts a node off from other nodes or servers.
func (n *network) separate(name string, others ...string) {
	n.change(func() {
		for _, other := range others {
			n.cut[[2]string{name, other}], n.cut[[2]string{other, name}] = true, true
		}
	})
}

func (n *network) heal() { n.change(func() { clear(n.cut) }) }

// holdAll holds some users on a node.
func holdAll(t *testing.T, d *Director, users int) (list []*Hold) {
	t.Helper()
	for i := range users {
		list = append(list, d.mustHold(t, fmt.Sprintf("user%d@example.org", i)))
	}
	return list
}

// peers is the network as one node sees it.
type peers struct {
	*network
	self string
}

func (p peers) Self() string { return p.self }

func (p peers) Others() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.nodes)), func(name string) bool { return name == p.self || p.cut[[2]string{p.self, name}] })
}

func (p peers) Changed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changed
}

func (p peers) Ask(ctx context.Context, to string, b []byte) ([]byte, error) {
	p.await(p.self)
	p.mu.Lock()
	d, cut := p.nodes[to], p.cut[[2]string{p.self, to}]
	delay, fate := time.Duration(p.r.IntN(2000))*time.Microsecond, p.r.IntN(100)
	late, lost := p.lossy && fate == 0, p.lossy && fate == 1
	if b[0] == nodemsg.Status {
		p.reports++
	}
	p.mu.Unlock()
	if d == nil {
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Err: errors.New("not connected")}
	} else if late {
		delay = veryLate
	}
	type result struct {
		b   []byte
		err error
	}
	answered := make(chan result, 1)
	go func() {
		time.Sleep(delay)
		p.await(to)
		if cut || p.node(to) != d {
			return
		}
		var r result
		r.b, r.err = p.deliver(d, b)
		if !lost {
			answered <- r
		}
	}()
	select {
	case r := <-answered:
		return r.b, r.err
	case <-ctx.Done():
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Err: ctx.Err()}
	}
}

func (p peers) deliver(d *Director, b []byte) ([]byte, error) {
	if p.tamper == nil || b[0] != nodemsg.Votes {
		return d.Answer(context.Background(), p.self, b)
	}
	q, _ := parseRequest(b)
	change := p.tamper(&q)
	r, err := d.vote(&q)
	if change != nil {
		change(&r)
	}
	if err != nil {
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Err: err}
	}
	return r.bytes(), nil
}
