package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster/internal/gossip"
	"github.com/starling-mail/starling/cluster/internal/interest"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/internal/telemetry/latency"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// A Node is this process as a member of its cluster. It implements eventbus.Transport.
type Node struct {
	o             Options
	times         times
	log           zerolog.Logger
	instance      uint64
	born          time.Time
	members       *members
	meta          atomic.Pointer[meta]
	network       Network
	deadLetters   deadLetters
	refusalLog    loglimit.Lines // limits log lines about refused streams, by sender
	deadLetterLog loglimit.Lines // limits log lines about dead letters, by sender
	recent        *recent
	repair        *repair                  // nil without a feed
	broadcaster   *broadcaster             // nil without broadcasts
	interest      *interest.Registry       // nil without Options.Interest and Options.Batch
	join          atomic.Pointer[[]string] // replaces Options.Join, see SetJoin
	joinDue       chan struct{}
	joined        atomic.Bool
	isolation     isolation
	transit       latency.Histogram // see Stats.Transit
	requests      atomic.Uint64     // number of this node's last request
	sessions      sessionClock
	stats         struct{ tooLarge, unsent, losses atomic.Uint64 }
	refused       atomic.Uint64 // see Stats.Refused

	running context.Context // ends with Close
	cancel  context.CancelFunc
	started atomic.Bool
	work    sync.WaitGroup

	mu       sync.RWMutex
	peers    map[string]*peer // outgoing streams by name; the map is replaced, never changed
	inbounds map[string]*inbound
	// messengers has one for each other member that exchanges requests by messages.
	messengers map[string]*messenger
	closing    bool
	// streamless is true if some member accepts no streams.
	streamless bool
	// listeners is true if some member has Options.Listeners. It is read without mu.
	listeners atomic.Bool

	peerList peerList
}

var _ eventbus.Selective = (*Node)(nil)

// New returns a node that is not running yet. Call Start next, and Close at the end. The error
// lists all faults of o.
func New(o Options) (*Node, error) {
	if err := o.complete(); err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	log := o.Log.With().Str("node", o.Name).Logger()
	n := &Node{
		o:        o,
		joinDue:  make(chan struct{}, 1),
		times:    timesOf[o.Profile],
		log:      log,
		instance: randomNumber(),
		born:     time.Now(),
		members:  newMembers(o.Name, log),
		network:  o.Network,
		recent:   newRecent(recentLife * o.RepairInterval),
		inbounds: make(map[string]*inbound),
		peerList: peerList{changed: make(chan struct{})},
	}
	if n.network == nil {
		w, err := newTCPNetwork(&n.o, &n.times, log, &n.refused)
		if err != nil {
			return nil, fmt.Errorf("cluster: %w", err)
		}
		n.network = w
	}
	n.running, n.cancel = context.WithCancel(context.Background())
	if o.Lanes.has(Broadcasts) {
		n.broadcaster = newBroadcaster(n)
	}
	if o.Interest || o.Batch {
		n.interest = interest.NewRegistry(o.InterestLinger, o.AnnounceWait)
	}
	if o.Feed != nil {
		n.repair = newRepair(o.Feed, o.Receiver, n.recent, o.RepairInterval/2, log)
		if n.interest != nil {
			n.repair.hasListeners = n.interest.Wants
		}
	}
	return n, nil
}

// Start binds the addresses and begins to join the cluster, without waiting for other nodes. The
// node reads the feed from its current end, so call Start before opening the first mailbox. ctx
// bounds Start only.
func (n *Node) Start(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			n.cancel()
			err = fmt.Errorf("cluster: %w", errors.Join(err, n.network.Close()))
		}
	}()
	if n.repair != nil {
		if err := n.repair.begin(ctx); err != nil {
			return err
		}
	}
	_, hasMessages := n.network.(messageNetwork)
	about := &meta{
		instance:  n.instance,
		interest:  n.o.Interest,
		batch:     n.o.Batch,
		requests:  n.o.Answer != nil,
		messages:  hasMessages && n.o.Lanes.has(Broadcasts),
		listeners: n.o.Listeners,
		codecs:    []codec.Codec{codec.MessagePack, codec.JSON},
		version:   n.o.Version,
		keys:      fingerprints(n.o.Keys),
	}
	if n.o.Lanes.has(Streams) {
		about.stream, err = n.network.Listen(ctx)
		if err != nil {
			return err
		}
	}
	n.meta.Store(about)
	if err := n.network.Gossip(ctx, delegate{n}); err != nil {
		return err
	}
	n.started.Store(true)
	if n.broadcaster != nil {
		n.work.Go(func() { n.broadcaster.run(n.running) })
		if network, ok := n.network.(packetNetwork); ok {
			n.work.Go(func() { n.broadcaster.sendRounds(n.running, network) })
		}
	}
	if n.interest != nil {
		n.work.Go(func() { n.interest.Run(n.running) })
	}
	n.work.Go(func() { n.followMembers(n.running) })
	n.work.Go(func() { n.keepJoining(n.running) })
	if n.repair != nil {
		n.work.Go(func() { n.repair.run(n.running) })
	}
	return nil
}

// GossipAddress returns the address by which other nodes join this one. It is invalid before Start.
func (n *Node) GossipAddress() netip.AddrPort {
	n.members.mu.Lock()
	defer n.members.mu.Unlock()
	return n.members.byName[n.o.Name].Gossip
}

// Members returns all members including this node, sorted by name. A node that has become
// unreachable stays a member for some seconds. One that gossip has lost stays a member as long as
// the stream to it works.
func (n *Node) Members() []Member {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.membersLocked()
}

// membersLocked is Members for callers that hold mu.
func (n *Node) membersLocked() []Member {
	list := n.members.all()
	for name, p := range n.peers {
		if !p.connected.Load() {
			continue
		}
		at, found := slices.BinarySearchFunc(list, name, func(m Member, name string) int { return cmp.Compare(m.Name, name) })
		if found && !p.outranks(list[at]) {
			continue
		}
		m := n.members.lastKnown(p.member)
		m.StreamOnly = true
		if found {
			list[at] = m
		} else {
			list = slices.Insert(list, at, m)
		}
	}
	return list
}

// Joined reports whether this node has joined another node, or tried all configured ones. If none
// was reachable, this node can serve nevertheless: the feed has the changes of the other nodes.
func (n *Node) Joined() bool { return n.joined.Load() }

// errNotStarted is returned by methods that need Start.
var errNotStarted = errors.New("cluster: not started")

// now returns a monotonic time in ns.
func (n *Node) now() int64 { return int64(time.Since(n.born)) }

// Drain tells the other nodes whether this node is about to leave and accepts no new clients.
func (n *Node) Drain(on bool) error {
	if !n.started.Load() {
		return errNotStarted
	}
	return n.updateMeta(func(m *meta) { m.draining = on })
}

// updateMeta changes this node's metadata and distributes it.
func (n *Node) updateMeta(change func(*meta)) error {
	n.changeMeta(change)
	return n.network.Update(n.times.timeout)
}

func (n *Node) changeMeta(change func(*meta)) {
	for {
		old := n.meta.Load()
		m := *old
		change(&m)
		if n.meta.CompareAndSwap(old, &m) {
			return
		}
	}
}

// SetKeys replaces the cluster's keys. The first key is used from now on; all keys are accepted
// from other nodes. Streams authenticated by removed keys are closed and opened again. Every node
// must accept a key before any node uses it, and no node may use a key when it is removed.
func (n *Node) SetKeys(keys []Key) error {
	if !n.started.Load() {
		return errNotStarted
	}
	closed, err := n.network.SetKeys(keys)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	if slices.Equal(fingerprints(keys), n.meta.Load().keys) {
		return nil
	}
	n.log.Info().Int("keys", len(keys)).Int("closed", closed).Msg("the cluster's keys were replaced")
	if err := n.updateMeta(func(m *meta) { m.keys = fingerprints(keys) }); err != nil {
		n.log.Info().Err(err).Msg("cannot tell the other nodes the new fingerprints of this node's keys")
	}
	return nil
}

// followMembers keeps one peer for each other member.
func (n *Node) followMembers(ctx context.Context) {
	for {
		n.reconcile(ctx)
		n.updatePeerList()
		select {
		case <-n.members.changed:
		case at := <-n.members.joins:
			n.work.Go(func() { n.joinAt(at) })
		case <-ctx.Done():
			return
		}
	}
}

// reconcile starts and stops peers. Afterwards there is one peer for each of Members that
// accepts streams.
func (n *Node) reconcile(ctx context.Context) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closing {
		return
	}
	peers := make(map[string]*peer)
	streamless := false
	members := n.membersLocked()
	for _, m := range members {
		streamless = streamless || m.Stream == ""
		if m.Self || m.Stream == "" || !n.o.Lanes.has(Streams) {
			continue
		}
		if p := n.peers[m.Name]; m.StreamOnly || p != nil && p.member.Instance == m.Instance && p.member.Stream == m.Stream {
			peers[m.Name] = p
			continue
		}
		p := newPeer(n, m)
		p.inbound = n.inboundLocked(m.Name)
		own, cancel := context.WithCancel(ctx)
		p.cancel = cancel
		n.work.Go(func() { p.run(own) })
		peers[m.Name] = p
	}
	for name, p := range n.peers {
		if peers[name] != p {
			p.cancel()
		}
	}
	for name, s := range n.inbounds {
		if peers[name] == nil && s.open.Load() == 0 && len(n.inbounds) > maxInbounds/2 {
			delete(n.inbounds, name)
		}
	}
	n.peers, n.streamless = peers, streamless
	n.listeners.Store(slices.ContainsFunc(members, func(m Member) bool { return m.meta.listeners }))
	n.reconcileMessengers(ctx, members)
}

// HasListeners reports whether some member has Options.Listeners. It does not block.
func (n *Node) HasListeners() bool { return n.listeners.Load() }

func (n *Node) isClosing() bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.closing
}

// Close sends the queued events to all reachable nodes, tells them that this node leaves, and stops
// everything. If ctx ends first, the remaining events are not sent; the feed has them.
func (n *Node) Close(ctx context.Context) error {
	if !n.started.Load() {
		return nil
	}
	n.mu.Lock()
	first := !n.closing
	n.closing = true
	peers := slices.Collect(maps.Values(n.peers))
	messengers := n.messengers
	n.mu.Unlock()
	if !first {
		return nil
	}
	n.updatePeerList()
	for _, s := range messengers {
		s.rpc.cancelAll(errLeaving)
		s.cancel()
	}
	for _, p := range peers {
		p.rpc.cancelAll(errLeaving)
		close(p.finish)
	}
	for _, p := range peers {
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
	if n.broadcaster != nil {
		n.broadcaster.flush(ctx)
	}
	// Gossip knows nodes by their names, so the notice would also remove another node of this name.
	if ctx.Err() == nil && !n.members.hasNameConflict() {
		n.changeMeta(func(m *meta) { m.closed = true })
		if err := errors.Join(n.network.Update(gossip.LeaveTime), n.network.Leave(gossip.LeaveTime)); err != nil {
			n.log.Info().Err(err).Msg("cannot tell the other nodes that this node leaves")
		}
	}
	n.cancel()
	err := n.network.Close()
	n.work.Wait()
	return err
}
