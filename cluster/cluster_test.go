package cluster

import (
	"context"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/goroutines"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/eventbus/eventbustest"
	"github.com/starling-mail/starling/mailbox"
)

// TestMain fails if goroutines outlive their node. Shutdown of memberlist does not wait for probes
// and exchanges of states in progress, but these end by their own timeouts.
func TestMain(m *testing.M) { goroutines.RunTests(m) }

// testTimeout is the longest time that tests wait for an event. It is long, because the machine may
// be busy.
const testTimeout = time.Minute

// await waits until the function happened returns true.
func await(t testing.TB, what string, happened func() bool) {
	t.Helper()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	end := time.After(testTimeout)
	for !happened() {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("timeout waiting for: %s", what)
		}
	}
}

// testLog returns a logger to standard error if STARLING_TEST_LOG is set.
func testLog() zerolog.Logger {
	if os.Getenv("STARLING_TEST_LOG") == "" {
		return zerolog.Nop()
	}
	return zerolog.New(os.Stderr).With().Timestamp().Logger()
}

// A member is a node with its bus.
type member struct {
	*Node
	bus  *eventbus.Bus
	stop func() // closes the node; further calls do nothing
	kill func() // closes the node without telling the others
}

func freeAddr(t testing.TB) string {
	t.Helper()
	addr, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// start starts a node with a bus, and closes it when t ends. The functions in wrap can replace the
// node's network.
func start(t testing.TB, o Options, queue int, wrap ...func(Network) Network) *member {
	t.Helper()
	return startWith(t, o, queue, func(n *Node) {
		for _, w := range wrap {
			n.network = w(n.network)
		}
	})
}

// startPatient is like start, but with memberlist's timeouts for a WAN. It takes more than half a minute
// to declare a node dead, so a busy machine does not cause that.
func startPatient(t testing.TB, o Options, queue int, wrap ...func(Network) Network) *member {
	t.Helper()
	return startWith(t, o, queue, func(n *Node) {
		n.o.Profile = WAN // New has taken the node's own times from Local
		for _, w := range wrap {
			n.network = w(n.network)
		}
	})
}

// startWith is like start, but lets a function change the node before it starts.
func startWith(t testing.TB, o Options, queue int, prepare func(*Node)) *member {
	t.Helper()
	bus := eventbus.New(eventbus.Options{QueueLimit: queue, Log: zerolog.Nop()})
	if o.Cluster == "" {
		o.Cluster = "test"
	}
	if o.Gossip == "" {
		// The ports are chosen here, so that a restarted node can use the same addresses.
		o.Gossip, o.Stream = freeAddr(t), freeAddr(t)
	}
	if o.Lanes == 0 {
		o.Lanes = Streams // the only lane that keeps the order of events
	}
	o.Profile, o.Receiver, o.Log, o.Version = Local, bus, testLog(), "test"
	if o.AnnounceWait == 0 {
		o.AnnounceWait = testTimeout
	}
	if o.RejoinInterval == 0 {
		o.RejoinInterval = 50 * time.Millisecond
	}
	n, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	n.times.timeout = testTimeout // streams and messages must not fail because the machine is busy
	prepare(n)
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	disconnect := bus.Connect(n)
	m := &member{Node: n, bus: bus}
	end := func(ctx context.Context) {
		disconnect()
		if err := n.Close(ctx); err != nil {
			t.Error(err)
		}
	}
	m.stop = func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		end(ctx)
	}
	m.kill = func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		end(ctx)
	}
	t.Cleanup(func() {
		m.stop()
		if err := bus.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return m
}

// startAll starts nodes that join the first one, and waits until all have streams to each other.
func startAll(t testing.TB, count, queue int, configure func(i int, o *Options), wrap ...func(Network) Network) []*member {
	t.Helper()
	keys := []Key{NewKey()}
	var all []*member
	for i := range count {
		o := Options{Name: fmt.Sprintf("n%d", i+1), Keys: keys}
		if i > 0 {
			o.Join = []string{all[0].GossipAddress().String()}
		}
		if configure != nil {
			configure(i, &o)
		}
		all = append(all, start(t, o, queue, wrap...))
	}
	awaitStreams(t, all...)
	return all
}

// awaitStreams waits until each node has a stream to every other node.
func awaitStreams(t testing.TB, all ...*member) {
	t.Helper()
	await(t, "streams between all", func() bool {
		for _, m := range all {
			s := m.Stats()
			if open(s) != len(all)-1 || s.Members != len(all) {
				return false
			}
		}
		return true
	})
}

// open counts the nodes with open streams in both directions.
func open(s Stats) (n int) {
	for _, p := range s.Peers {
		if p.Connected && p.Receiving {
			n++
		}
	}
	return n
}

// TestBuses runs the bus's test suite over three nodes with memberlist and streams.
func TestBuses(t *testing.T) {
	t.Parallel()
	for _, c := range []codec.Codec{codec.MessagePack, codec.JSON} {
		t.Run(c.String(), func(t *testing.T) {
			if c == codec.JSON && testing.Short() {
				t.Skip("only the encoding differs, which is slow under the race detector")
			}
			eventbustest.Run(t, func(t *testing.T) eventbustest.Buses {
				b := eventbustest.Buses{Queue: 64}
				for _, m := range startAll(t, 3, b.Queue, func(_ int, o *Options) { o.Codec = c }) {
					b.Nodes = append(b.Nodes, m.bus)
				}
				return b
			})
		})
	}
}

func change(id mailbox.ID, m mailbox.ModSeq) mailbox.Event {
	return mailbox.ChangeEvent(&mailbox.Change{Mailbox: id, Prev: m - 1, ModSeq: m})
}

// tcpNetwork returns the node's network.
func (n *Node) tcpNetwork() *tcpNetwork {
	if wrapped, ok := n.network.(patientNetwork); ok {
		return wrapped.Network.(*tcpNetwork)
	}
	return n.network.(*tcpNetwork)
}

// keepMembers hides from a node that gossip has declared another one dead. On a busy machine that
// can happen at any time, and it may replace the peer with its queue and counters.
func keepMembers(network Network) Network { return patientNetwork{network} }

type patientNetwork struct{ Network }

func (n patientNetwork) Gossip(ctx context.Context, d Delegate) error {
	return n.Network.Gossip(ctx, patientDelegate{d})
}

type patientDelegate struct{ Delegate }

func (patientDelegate) Gone(string) {}

// currentPeer returns the sender of events to a node.
func (n *Node) currentPeer(name string) *peer {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.peers[name]
}

// inboundFrom returns the state of the streams from a node.
func (n *Node) inboundFrom(name string) *inbound {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.inboundLocked(name)
}

// readWhole reads a stream from its hello on, and returns the error that ended it.
func (n *Node) readWhole(in *inbound, conn net.Conn) error {
	stream, h, err := n.accept(in.name, conn)
	if err != nil {
		return err
	}
	return n.read(in, stream, h)
}
