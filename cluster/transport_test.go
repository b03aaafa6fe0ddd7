package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A watcher is a listener that records the changes of one mailbox.
type watcher struct {
	mu     sync.Mutex
	heard  []mailbox.ModSeq
	losses int
	reg    *eventbus.Registration
}

func watch(t testing.TB, bus *eventbus.Bus, id mailbox.ID) *watcher {
	w := new(watcher)
	w.reg = bus.Listen(&eventbus.Listener{
		Name: "watcher", Scope: eventbus.Mailbox, Delivery: eventbus.Sync,
		Handle: func(events []mailbox.Event) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, e := range events {
				w.heard = append(w.heard, e.Change.ModSeq)
			}
			return nil
		},
		Lost: func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.losses++
		},
	}, eventbus.MailboxKey(id))
	t.Cleanup(w.reg.Close)
	return w
}

func (w *watcher) all() []mailbox.ModSeq {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.heard)
}

func (w *watcher) lost() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.losses
}

// await waits until the watcher has received change m.
func (w *watcher) await(t testing.TB, m mailbox.ModSeq) {
	t.Helper()
	await(t, fmt.Sprintf("change %d", m), func() bool { return slices.Contains(w.all(), m) })
}

// onlyOnce fails if w has received a change twice or out of order.
func (w *watcher) onlyOnce(t testing.TB) {
	t.Helper()
	heard := w.all()
	for i := 1; i < len(heard); i++ {
		if heard[i] <= heard[i-1] {
			t.Errorf("after change %d came %d", heard[i-1], heard[i])
			return
		}
	}
}

func (m *member) publish(id mailbox.ID, modseqs ...mailbox.ModSeq) {
	for _, s := range modseqs {
		m.bus.Publish([]mailbox.Event{change(id, s)})
	}
}

// of returns m's counters for another node.
func (m *member) of(name string) PeerStats {
	for _, p := range m.Stats().Peers {
		if p.Name == name {
			return p
		}
	}
	return PeerStats{}
}

// conns returns the connections of m's streams. A loop that closed them during Range could also
// meet, and close, their replacements.
func (m *member) conns() (list []net.Conn) {
	for _, s := range m.tcpNetwork().streams.list() {
		list = append(list, s.NetConn())
	}
	return list
}

// cut closes all streams of m.
func (m *member) cut() {
	for _, conn := range m.conns() {
		conn.Close()
	}
}

// TestBrokenStreamWithoutLoss shows that a stream that breaks with no event in transit causes no
// reload.
func TestBrokenStreamWithoutLoss(t *testing.T) {
	all := startAll(t, 2, 64, nil, keepMembers)
	id := mailbox.NewID()
	w := watch(t, all[1].bus, id)
	all[0].publish(id, 1)
	w.await(t, 1)
	for m := mailbox.ModSeq(2); m <= 5; m++ {
		before := all[1].of("n1")
		connects := all[0].of("n2").Connects
		all[0].cut()
		await(t, "another stream", func() bool { return all[0].of("n2").Connects > connects })
		all[0].publish(id, m)
		w.await(t, m)
		if after := all[1].of("n1"); after.Losses != before.Losses {
			t.Errorf("%d losses, %d before", after.Losses, before.Losses)
		}
	}
	if w.lost() != 0 {
		t.Errorf("%d notices of loss", w.lost())
	}
	w.onlyOnce(t)
}

// TestWronglyGivenUp shows that a node which gossip has declared dead stays a member as long as
// its stream works, and no longer.
func TestWronglyGivenUp(t *testing.T) {
	all := startAll(t, 2, 64, nil)
	id := mailbox.NewID()
	w := watch(t, all[1].bus, id)
	n2 := all[0].Members()[1]
	all[0].members.gone("n2")
	all[0].reconcile(t.Context())
	all[0].publish(id, 1)
	w.await(t, 1)
	if members := all[0].Members(); len(members) != 2 || len(all[0].Missing()) != 0 || w.lost() != 0 {
		t.Errorf("got the members %v, missing %v, %d notices of loss; want both, and no loss", members, all[0].Missing(), w.lost())
	}
	all[0].cut()
	await(t, "the end of the peer", func() bool {
		all[0].mu.RLock()
		defer all[0].mu.RUnlock()
		return len(all[0].peers) == 0
	})
	all[0].members.present("n2", n2.Gossip, n2.meta.append(nil))
	await(t, "a new stream", func() bool { return all[0].of("n2").Connected && w.lost() > 0 })
	all[0].publish(id, 2)
	w.await(t, 2)
}

// TestSlowNode shows promise P5 (docs/internals/architecture.md) between nodes: a node that does not read
// delays neither the publisher nor other nodes. Its events are queued up to the limit. After that,
// the node learns that it has lost events.
func TestSlowNode(t *testing.T) {
	const limit, published = 500, 20_000
	all := startAll(t, 3, published, func(_ int, o *Options) { o.QueueLimit = limit })
	id := mailbox.NewID()
	release, held := make(chan struct{}), make(chan struct{})
	var once sync.Once
	reg := all[1].bus.Listen(&eventbus.Listener{Scope: eventbus.Mailbox, Delivery: eventbus.Sync, Handle: func([]mailbox.Event) error {
		once.Do(func() { close(held); <-release })
		return nil
	}}, eventbus.MailboxKey(id))
	defer reg.Close()
	slow, quick := watch(t, all[1].bus, id), watch(t, all[2].bus, id)
	all[0].publish(id, 1)
	<-held
	for m := mailbox.ModSeq(2); m <= published; m++ {
		all[0].publish(id, m)
		if q := all[0].of("n2").Queued; q > limit {
			t.Fatalf("%d events are waiting", q)
		}
		if m%(limit/2) == 0 {
			quick.await(t, m)
		}
	}
	quick.await(t, published)
	if quick.lost() != 0 {
		t.Error("the other node lost events too")
	}
	close(release)
	if all[0].of("n2").Dropped > 0 {
		await(t, "the notice of loss", func() bool { return slow.lost() > 0 })
	}
	all[0].publish(id, published+1)
	slow.await(t, published+1)
	slow.onlyOnce(t)
	if got := len(slow.all()); got != published+1 && slow.lost() == 0 {
		t.Errorf("%d events received, without a notice of loss", got)
	}
}

// TestOverflowWithoutMore shows that a receiver learns of a loss even if no further event is
// published.
func TestOverflowWithoutMore(t *testing.T) {
	all := startAll(t, 2, 64, func(_ int, o *Options) { o.QueueLimit = 3 })
	id := mailbox.NewID()
	w := watch(t, all[1].bus, id)
	all[0].bus.Publish([]mailbox.Event{change(id, 1), change(id, 2), change(id, 3), change(id, 4)})
	await(t, "the notice of loss", func() bool { return w.lost() == 1 })
	if d := all[0].of("n2").Dropped; d != 4 {
		t.Errorf("%d events dropped", d)
	}
	huge := mailbox.Event{Kind: mailbox.EventCreated, Mailbox: id, Name: strings.Repeat("n", codec.MaxEvent)}
	all[0].bus.Publish([]mailbox.Event{huge})
	await(t, "the notice of an event too large", func() bool { return w.lost() == 2 })
	if s := all[0].Stats(); s.Unsent != 1 {
		t.Errorf("%d events unsent", s.Unsent)
	}
}

// TestNewInstance shows that another process with the same name, at another address, is a new node.
// The other nodes are notified of the possible loss, and the numbers of its events begin again.
func TestNewInstance(t *testing.T) {
	keys := []Key{NewKey()}
	all := startAll(t, 3, 64, func(_ int, o *Options) { o.Keys = keys })
	id := mailbox.NewID()
	all[1].publish(id, 1)
	w := watch(t, all[0].bus, id)
	all[1].publish(id, 2)
	w.await(t, 2)
	first := all[1].instance
	all[1].stop()
	again := start(t, Options{Name: "n2", Keys: keys, Join: []string{all[0].GossipAddress().String()}}, 64)
	await(t, "the new instance", func() bool {
		i := slices.IndexFunc(all[0].Members(), func(m Member) bool { return m.Name == "n2" })
		return i >= 0 && all[0].Members()[i].Instance == again.instance
	})
	if again.instance == first {
		t.Fatal("the same instance")
	}
	awaitStreams(t, all[0], again, all[2])
	if w.lost() == 0 {
		t.Error("no notice of loss")
	}
	again.publish(id, 3)
	w.await(t, 3)
	back := watch(t, again.bus, id)
	all[0].publish(id, 4)
	back.await(t, 4)
	w.onlyOnce(t)
}

// A countingNetwork is a Network that counts calls of Join. It also counts packets in which
// memberlist had no data of its own: these have the most space for broadcasts.
type countingNetwork struct {
	Network
	joins, silent atomic.Int64
	space         atomic.Int64
}

func (m *countingNetwork) Gossip(ctx context.Context, d Delegate) error {
	return m.Network.Gossip(ctx, countingDelegate{d, m})
}

// A countingDelegate is a Delegate that observes how much space memberlist leaves in a packet.
type countingDelegate struct {
	Delegate
	m *countingNetwork
}

func (l countingDelegate) Broadcasts(overhead, limit int) [][]byte {
	switch most := l.m.space.Load(); {
	case int64(limit) > most:
		l.m.space.Store(int64(limit))
		l.m.silent.Store(0)
	case int64(limit) == most:
		l.m.silent.Add(1)
	}
	return l.Delegate.Broadcasts(overhead, limit)
}

func (m *countingNetwork) Join(at netip.AddrPort) error {
	m.joins.Add(1)
	return m.Network.Join(at)
}

// TestRestartAtOnce kills a node and restarts it, with an empty join list, before the other node
// notices. The new process refuses a stream meant for the old one. The other node then exchanges
// the lists of members with the new process, so the two find each other.
func TestRestartAtOnce(t *testing.T) {
	t.Parallel()
	keys := []Key{NewKey()}
	first := startPatient(t, Options{Name: "n1", Keys: keys}, 64)
	gossip, stream := first.GossipAddress().String(), first.Members()[0].Stream
	network := new(countingNetwork)
	second := startPatient(t, Options{Name: "n2", Keys: keys, Join: []string{gossip}, RejoinInterval: time.Hour}, 64, func(n Network) Network {
		network.Network = n
		return network
	})
	awaitStreams(t, first, second)
	// Wait until memberlist no longer gossips about the joining of n2. Otherwise the new n1 might
	// learn of n2 in this way.
	await(t, "packets in which memberlist sends no data of its own", func() bool { return network.silent.Load() > 20 })
	first.kill()
	joins := network.joins.Load()
	again := startPatient(t, Options{Name: "n1", Keys: keys, Gossip: gossip, Stream: stream}, 64)
	awaitStreams(t, again, second)
	if network.joins.Load() == joins {
		t.Error("the other node did not exchange the lists of members immediately")
	}
	id := mailbox.NewID()
	heard := watch(t, again.bus, id)
	second.publish(id, 1)
	heard.await(t, 1)
}

// TestRestartOfAll shows that nodes find each other again after all were stopped.
func TestRestartOfAll(t *testing.T) {
	keys := []Key{NewKey()}
	all := startAll(t, 3, 64, func(_ int, o *Options) { o.Keys = keys })
	var addresses []string
	for _, m := range all {
		addresses = append(addresses, m.GossipAddress().String())
	}
	for _, m := range all {
		m.stop()
	}
	var again []*member
	for i, a := range addresses {
		again = append(again, start(t, Options{Name: fmt.Sprintf("n%d", i+1), Keys: keys, Gossip: a, Stream: "127.0.0.1:0", Join: addresses}, 64))
	}
	awaitStreams(t, again...)
	for _, m := range again {
		await(t, "the end of the first attempts to join", m.Joined)
	}
	id := mailbox.NewID()
	w := watch(t, again[2].bus, id)
	again[0].publish(id, 1)
	w.await(t, 1)
}

// TestCloseSendsWhatWaits shows promise P9 (docs/internals/architecture.md): a leaving node first sends its
// queued events.
func TestCloseSendsWhatWaits(t *testing.T) {
	all := startAll(t, 3, 20_000, nil)
	id := mailbox.NewID()
	a, b := watch(t, all[1].bus, id), watch(t, all[2].bus, id)
	n := mailbox.ModSeq(10_000)
	if testing.Short() {
		n /= 10
	}
	for m := mailbox.ModSeq(1); m <= n; m++ {
		all[0].publish(id, m)
	}
	all[0].stop()
	for _, w := range []*watcher{a, b} {
		w.await(t, n)
		if got := w.all(); len(got) != int(n) {
			t.Errorf("%d events received", len(got))
		}
	}
	await(t, "the end of the membership", func() bool { return len(all[1].Members()) == 2 })
}

// TestMixedCodecs shows that nodes configured for different codecs work together.
func TestMixedCodecs(t *testing.T) {
	t.Parallel()
	all := startAll(t, 2, 64, func(i int, o *Options) { o.Codec = []codec.Codec{codec.MessagePack, codec.JSON}[i] })
	id := mailbox.NewID()
	a, b := watch(t, all[0].bus, id), watch(t, all[1].bus, id)
	all[0].publish(id, 1)
	b.await(t, 1)
	all[1].publish(id, 2)
	a.await(t, 2)
	if x, y := all[0].of("n2").Codec, all[1].of("n1").Codec; x != "msgpack" || y != "json" {
		t.Errorf("codecs %s, %s", x, y)
	}
	await(t, "a round trip", func() bool { return all[0].of("n2").RoundTrip > 0 })
}

// TestDrain shows that the other nodes see a node's changed metadata, and keep the peer that
// holds their stream to it.
func TestDrain(t *testing.T) {
	all := startAll(t, 2, 64, nil, keepMembers)
	seen := func() Member {
		for _, m := range all[0].Members() {
			if m.Name == "n2" {
				return m
			}
		}
		return Member{}
	}
	if m := seen(); m.Draining || m.Version != "test" || m.Self || !slices.Equal(m.Codecs, []string{"msgpack", "json"}) {
		t.Errorf("%+v", m)
	}
	before := all[0].currentPeer("n2")
	for _, on := range []bool{true, false} {
		if err := all[1].Drain(on); err != nil {
			t.Fatal(err)
		}
		await(t, "the changed metadata", func() bool {
			// With keepMembers, nodes that gossip has separated do not rejoin by themselves.
			_ = all[0].joinAt(all[1].GossipAddress())
			return seen().Draining == on
		})
		all[0].reconcile(t.Context())
		if all[0].currentPeer("n2") != before {
			t.Errorf("draining %v: the peer was replaced", on)
		}
	}
}

// TestFlappingNetwork breaks all streams repeatedly while all nodes publish. In the end every
// listener on every node has received every change of its mailbox, from the streams or from the
// feed.
func TestFlappingNetwork(t *testing.T) {
	t.Parallel()
	feed := new(memoryFeed)
	all := startAll(t, 3, 20_000, func(_ int, o *Options) { o.Feed, o.RepairInterval = feed, 200*time.Millisecond })
	var ids []mailbox.ID
	for range all {
		ids = append(ids, mailbox.NewID())
	}
	watchers := make([][]*watcher, len(ids)) // by mailbox
	for i, id := range ids {
		for _, m := range all {
			watchers[i] = append(watchers[i], watch(t, m.bus, id))
		}
	}
	var publishers sync.WaitGroup
	var stop atomic.Bool
	defer publishers.Wait()
	defer stop.Store(true) // after a failure too
	published := make([]int, len(ids))
	for i, m := range all {
		publishers.Go(func() {
			for !stop.Load() {
				for range 20 {
					published[i]++
					feed.commit(m.bus, change(ids[i], mailbox.ModSeq(published[i])))
				}
				testwait.Pace(t.Context(), 2*time.Millisecond)
			}
		})
	}
	for i := range 12 {
		// PeerStats.Connects cannot show the new stream: it begins again at 0 if gossip has declared
		// a slow node dead.
		m := all[i%len(all)]
		before := m.conns()
		m.cut()
		isNew := func(c net.Conn) bool { return !slices.Contains(before, c) }
		await(t, "a stream after the cut", func() bool {
			return slices.ContainsFunc(m.conns(), isNew) && open(m.Stats()) > 0
		})
	}
	stop.Store(true)
	publishers.Wait()
	whole := time.Now()
	for i, list := range watchers {
		for _, w := range list {
			await(t, "all changes", func() bool { return covers(w.all(), published[i]) })
		}
	}
	t.Logf("%d changes; complete after %s", published, time.Since(whole))
}

// covers reports whether the list heard contains every ModSeq up to n.
func covers(heard []mailbox.ModSeq, n int) bool {
	if len(heard) < n {
		return false
	}
	seen := make(map[mailbox.ModSeq]bool, n)
	for _, m := range heard {
		seen[m] = true
	}
	return len(seen) >= n
}
