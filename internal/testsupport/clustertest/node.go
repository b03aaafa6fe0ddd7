package clustertest

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// A node is a whole Starling node, composed as in cmd/imapd, with a simulated network and a store
// in memory. It can be started, stopped and killed repeatedly; each start creates a new instance.
type node struct {
	sim    *sim
	name   string
	number int
	rnd    *rand.Rand // used by the goroutine that starts the node

	mu          sync.Mutex
	cond        *sync.Cond // uses mu
	up          *instance  // nil while the node is down
	frozen      bool
	stopped     int       // calls of the store that were delayed while frozen
	unavailable bool      // the store cannot be reached
	refused     time.Time // when a call last failed because the store was unavailable
	forgetful   bool      // the feed refuses the next cursor
	busy        bool      // the node is being started or shut down
	starts      int       // used by start only
}

// An instance is one run of a node, from start to end.
type instance struct {
	node     *node
	dead     chan struct{} // closed when the instance is killed
	store    *memory.Store
	bus      *eventbus.Bus
	member   *cluster.Node
	endpoint *Endpoint
	trackers *tracker.Set
	groups   *durable.Runner
	server   *imapserver.Server
	listener *imaptest.Listener
	served   chan error
	unlink   func()
	// Time of the latest published event. Only publish uses this field, and its calls never
	// overlap.
	last    time.Time
	workers map[string]bool // names of all workers that were ever connected; guarded by node.mu
}

func newNode(s *sim, number int) *node {
	n := &node{sim: s, name: fmt.Sprintf("n%d", number), number: number}
	n.rnd = newRandom(s.plan.seed, "node "+n.name)
	n.cond = sync.NewCond(&n.mu)
	return n
}

// start starts an instance.
func (n *node) start() {
	s := n.sim
	i := &instance{
		node:     n,
		dead:     make(chan struct{}),
		listener: imaptest.NewListener(),
		served:   make(chan error, 1),
		workers:  make(map[string]bool),
	}
	log := s.zerolog(n.name)
	i.bus = eventbus.New(eventbus.Options{QueueLimit: s.plan.busQueue, Log: log})
	i.store = s.world.Open(memory.Node{Publish: i.publish, Hook: i.hook})
	i.endpoint = s.network.Endpoint(n.name, n.number)
	var err error
	i.member, err = cluster.New(i.clusterOptions(log))
	if err != nil {
		s.fail(n.name, "cluster.New: %v", err)
		return
	}
	i.unlink = i.bus.Connect(i.member)
	// Start fails while the store is unavailable. Then try again after a pause, as a service
	// manager would restart a real imapd.
	if err := i.member.Start(context.Background()); err != nil {
		s.log.add(n.name, "cannot start: %v", err)
		i.unlink()
		s.endBus(i.bus)
		time.Sleep(between(n.rnd, 100*time.Millisecond, 200*time.Millisecond))
		if !s.ended() {
			n.start()
		}
		return
	}
	i.trackers = tracker.New(tracker.Options{Store: i.store, Bus: i.bus, Budget: s.plan.budget, Log: log})
	n.starts++
	i.groups = s.ledger.serve(i, n.starts)
	i.server, err = imapserver.New(imapserver.Options{
		Store:    i.store,
		Trackers: i.trackers,
		Auth:     anyPassword{store: i.store},
		Settings: imapserver.DefaultSettings(),
		Log:      log,
	})
	if err != nil {
		s.fail(n.name, "imapserver.New: %v", err)
		return
	}
	go func() {
		o := imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways}
		i.served <- i.server.Serve(context.Background(), i.listener, o)
	}()
	s.log.add(n.name, "starts")
	n.mu.Lock()
	n.up = i
	n.mu.Unlock()
}

func (i *instance) clusterOptions(log zerolog.Logger) cluster.Options {
	n, p := i.node, i.node.sim.plan
	o := cluster.Options{
		Name:           n.name,
		Cluster:        "sim",
		Keys:           []cluster.Key{{1}},
		Version:        "sim",
		Gossip:         addressOf(n.number).String(),
		Stream:         addressOf(n.number).String(),
		RejoinInterval: p.rejoin,
		Lanes:          p.lanes,
		Codec:          p.codecs[(n.number-1)%len(p.codecs)],
		QueueLimit:     p.queue,
		Interest:       p.interest,
		Batch:          true,
		InterestLinger: p.linger,
		Receiver:       i.bus,
		Feed:           feed{i},
		RepairInterval: p.repairInterval,
		Network:        i.endpoint,
		Log:            log,
	}
	for other := 1; other <= p.nodes; other++ {
		o.Join = append(o.Join, addressOf(other).String())
	}
	return o
}

// singleWorker reports whether at most one worker, a client that sends random commands, was ever
// connected to the instance.
func (i *instance) singleWorker() bool {
	i.node.mu.Lock()
	defer i.node.mu.Unlock()
	return len(i.workers) <= 1
}

// storeFailed reports whether the store was unavailable at any moment after the given time. If so,
// notifications may be late.
func (i *instance) storeFailed(since time.Time) bool {
	i.node.mu.Lock()
	defer i.node.mu.Unlock()
	return !i.node.refused.Before(since)
}

// publish publishes the node's committed events on its bus.
func (i *instance) publish(events []mailbox.Event) {
	// No two calls publish at the same time. If the clock has not advanced since the last call,
	// this one waits.
	if now := time.Now(); !now.After(i.last) {
		time.Sleep(i.last.Sub(now) + time.Microsecond)
	}
	i.last = time.Now()
	i.node.sim.truth.published(i.node.name, events)
	i.bus.Publish(events)
}

// instance returns the running instance, or nil.
func (n *node) instance() *instance {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.up
}

// take marks the node as down and returns the instance that was running, or nil. If busy is true
// and an instance was running, the node is not restarted until rest is called.
func (n *node) take(busy bool) *instance {
	n.mu.Lock()
	defer n.mu.Unlock()
	i := n.up
	n.up = nil
	n.busy = n.busy || busy && i != nil
	return i
}

// rest marks the node as no longer busy, so that it can be restarted.
func (n *node) rest() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.busy = false
	n.cond.Broadcast()
}

// stop shuts down the instance as SIGTERM does.
func (n *node) stop() {
	i := n.take(true)
	if i == nil {
		return
	}
	n.sim.log.add(n.name, "stops")
	i.end(10 * time.Second)
	n.rest()
}

// restart starts the node if it is down.
func (n *node) restart() {
	n.mu.Lock()
	for n.busy {
		n.cond.Wait()
	}
	down := n.up == nil
	n.busy = down
	n.mu.Unlock()
	if down {
		time.Sleep(between(n.rnd, 0, 30*time.Millisecond)) // not all nodes at the same moment
		n.start()
		n.rest()
	}
}

// kill ends the instance as SIGKILL does or, if silently is true, as if its machine had failed. It
// disconnects the instance first: nothing that the instance does while it is being closed reaches
// other nodes or clients.
func (n *node) kill(silently bool) {
	i := n.take(false)
	if i == nil {
		return
	}
	n.sim.log.add(n.name, "is killed (silently: %v)", silently)
	n.sim.network.Kill(n.name, silently)
	close(i.dead)
	n.cond.Broadcast()
	n.sim.hangUp(i)
	i.end(0)
}

// end closes all parts, in the same order as imapd. If timeout is 0, end neither waits nor
// notifies other nodes and clients.
func (i *instance) end(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := i.server.Shutdown(ctx); err != nil && timeout > 0 {
		i.node.sim.log.add(i.node.name, "shutdown: %v", err)
	}
	<-i.served
	i.trackers.Close()
	i.groups.Close(ctx)
	i.unlink()
	i.member.Close(ctx)
	i.node.sim.endBus(i.bus)
	i.store.Close()
}

func (s *sim) endBus(b *eventbus.Bus) { b.Close(context.Background()) }

// freeze stops the node's process, or lets it continue.
func (n *node) freeze(on bool) {
	n.sim.log.add(n.name, "frozen: %v", on)
	n.mu.Lock()
	n.frozen = on
	n.mu.Unlock()
	n.sim.network.Freeze(n.name, on)
	n.sim.setStuck(n, on)
	n.cond.Broadcast()
}

// hook delays calls of the store, or makes them fail.
func (i *instance) hook(ctx context.Context, step memory.Step, op string) error {
	n := i.node
	if d := n.sim.uniqueDelay(n.sim.latency(n.name, step, op)); d > 0 {
		n.sim.log.add(n.name, "%s takes %v", op, d)
		t := time.NewTimer(d)
		select {
		case <-t.C:
		case <-ctx.Done():
		case <-i.dead:
		}
		t.Stop()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.frozen && n.up == i {
		n.stopped++
		turn := time.Duration(n.stopped) * time.Microsecond
		for n.frozen && n.up == i {
			n.cond.Wait()
		}
		n.mu.Unlock()
		time.Sleep(turn)
		n.mu.Lock()
	}
	select {
	case <-i.dead:
		return errDead
	default:
	}
	if n.unavailable && step == memory.Before {
		n.refused = time.Now()
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Text: "no connection"}
	}
	if n.forgetful && op == "ReadFeed" && step == memory.Before {
		n.forgetful = false
		return &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: "the feed was trimmed"}
	}
	return nil
}

var errDead = &mailbox.Error{Kind: mailbox.Unavailable, Op: "store", Text: "the node is dead"}

// latency returns the duration of a call of the store. It depends on the operation and the time,
// but not on the number of concurrent calls.
func (s *sim) latency(node string, step memory.Step, op string) time.Duration {
	if op == "ClaimRecent" {
		// If several sessions claim \Recent at the same moment, chance decides which one is first.
		// Without a delay, this does not change the times of later events.
		return 0
	}
	limit := max(s.plan.latency, time.Duration(s.slow.Load()))
	if limit == 0 {
		return 0
	}
	h := fnv.New64a()
	fmt.Fprint(h, s.plan.seed, node, step, op, time.Since(s.log.start))
	r := newRandom(h.Sum64(), "latency")
	if r.IntN(20) == 0 {
		return between(r, 0, 5*limit)
	}
	return between(r, 0, limit)
}

// uniqueDelay returns d, or a little more, so that no other call ends at the same moment:
// testing/synctest runs timers of one moment in any order.
func (s *sim) uniqueDelay(d time.Duration) time.Duration {
	if d == 0 {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Since(s.log.start)
	for s.taken[now+d] {
		d++
	}
	s.taken[now+d] = true
	return d
}

// A feed adapts the store's feed to the cluster.
type feed struct{ i *instance }

// End implements cluster.Feed.
func (f feed) End(ctx context.Context) (string, error) {
	c, err := f.i.store.FeedEnd(ctx)
	return string(c), err
}

// Read implements cluster.Feed.
func (f feed) Read(ctx context.Context, after string, limit int) ([]mailbox.Event, string, error) {
	events, c, err := f.i.store.ReadFeed(ctx, mailstore.Cursor(after), limit)
	return events, string(c), err
}

// An anyPassword accepts every user of the store with any password.
type anyPassword struct {
	fakes.PlainLogins
	store mailstore.Store
}

// Mechanisms implements imapserver.Authenticator.
func (anyPassword) Mechanisms() []string { return auth.Mechanisms() }

// Authenticate implements imapserver.Authenticator.
func (a anyPassword) Authenticate(ctx context.Context, _ netip.Addr, c auth.Credentials) (auth.Login, error) {
	return fakes.LoginOf(a.store.User(ctx, c.User))
}

func (s *sim) zerolog(node string) zerolog.Logger {
	if !s.log.verbose {
		return zerolog.Nop()
	}
	return zerolog.New(logWriter{s.log, node}).Level(zerolog.DebugLevel)
}

// A logWriter writes a node's log into the simulation's log.
type logWriter struct {
	log  *Log
	node string
}

func (w logWriter) Write(b []byte) (int, error) {
	w.log.add(w.node, "log %s", b)
	return len(b), nil
}
