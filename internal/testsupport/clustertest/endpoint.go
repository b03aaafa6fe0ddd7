package clustertest

import (
	"bytes"
	"context"
	"errors"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/starling-mail/starling/cluster"
)

// Parameters of the simulated gossip. The sizes of packets are those of memberlist.
const (
	packetRoom    = 1350 // bytes for frames in one packet
	frameOverhead = 3    // bytes that each frame takes beyond its length
	packetFanout  = 3    // number of members that receive each round of gossip
	beatEvery     = 8    // rounds of gossip between two heartbeats
	beatFanout    = 2    // number of members that receive each heartbeat
	probeOneIn    = 3    // one in so many heartbeats also goes to a removed node
)

// An Endpoint connects one node to a Network; it implements cluster.Network. Membership follows
// from heartbeats that the nodes pass on. A node is removed when its heartbeats stop, and becomes a
// member again with its next heartbeat.
type Endpoint struct {
	net     *Network
	name    string
	address netip.AddrPort
	rnd     *rand.Rand

	// Guarded by Network.mu.
	generation uint64 // unique among all endpoints, ascending
	delegate   cluster.Delegate
	listens    bool
	dead       bool // killed
	closed     bool
	frozen     bool
	held       []func()                // packets that arrived while it was frozen
	table      map[string]*memberState // all nodes that it has heard of, and itself
	round      int                     // of gossip

	calls sync.WaitGroup // calls of the delegate in progress
}

var _ cluster.Network = (*Endpoint)(nil)

// A memberState is an Endpoint's knowledge of one node.
type memberState struct {
	// Gossip passes these fields on.
	generation uint64 // of the node's Endpoint
	beat       uint64 // the node raises it with each heartbeat, and with each change of this state
	address    netip.AddrPort
	meta       []byte
	left       bool // the node has called Leave

	// Each Endpoint sets these for itself.
	heard   time.Time // when beat last increased
	present bool      // the delegate knows this node as a member
}

// newer reports whether m is more recent than other.
func (m *memberState) newer(other *memberState) bool {
	if m.generation != other.generation {
		return m.generation > other.generation
	}
	return m.beat > other.beat
}

// Endpoint returns a new endpoint for a node, at the address 10.0.0.number. It replaces an earlier
// endpoint with the same name, which must have been closed or killed.
func (n *Network) Endpoint(name string, number int) *Endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.generation++
	return &Endpoint{
		net:        n,
		name:       name,
		address:    addressOf(number),
		rnd:        n.random("endpoint " + name),
		generation: n.generation,
		table:      make(map[string]*memberState),
	}
}

// Listen implements cluster.Network. Streams have the port after that of gossip.
func (e *Endpoint) Listen(context.Context) (string, error) {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	e.listens = true
	return netip.AddrPortFrom(e.address.Addr(), e.address.Port()+1).String(), nil
}

// Gossip implements cluster.Network.
func (e *Endpoint) Gossip(_ context.Context, d cluster.Delegate) error {
	n := e.net
	n.mu.Lock()
	e.delegate = d
	n.ends[e.name] = e
	own := &memberState{generation: e.generation, address: e.address, meta: d.Meta(), present: true}
	e.table[e.name] = own
	wait := between(e.rnd, 0, n.gossipEvery)
	n.mu.Unlock()
	d.Present(e.name, e.address, own.meta)
	e.after(wait, e.gossip)
	return nil
}

// after calls f when the time d has passed, unless the endpoint has been closed. f may call the
// delegate.
func (e *Endpoint) after(d time.Duration, f func()) {
	time.AfterFunc(d, func() {
		if e.enter() {
			defer e.calls.Done()
			f()
		}
	})
}

// enter counts a call of the delegate, for which Close waits. The caller must end it with
// e.calls.Done. After Close, enter returns false instead.
func (e *Endpoint) enter() bool {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	if e.closed {
		return false
	}
	e.calls.Add(1)
	return true
}

// gossip does one round of gossip.
func (e *Endpoint) gossip() {
	n := e.net
	n.mu.Lock()
	if e.dead {
		n.mu.Unlock()
		return
	}
	wait := between(e.rnd, n.gossipEvery*9/10, n.gossipEvery*11/10)
	if e.frozen {
		n.mu.Unlock()
		e.after(wait, e.gossip)
		return
	}
	e.round++
	targets := e.some(e.members(), packetFanout)
	beatDue := e.round%beatEvery == 0
	var beatTargets []string
	if beatDue {
		e.table[e.name].beat++
		beatTargets = e.chooseBeatTargets()
	}
	n.mu.Unlock()

	if beatDue {
		e.removeSilent()
	}
	for _, to := range targets {
		frames := e.delegate.Broadcasts(frameOverhead, packetRoom)
		if len(frames) == 0 {
			break
		}
		e.send(to, packet{frames: frames})
	}
	for _, to := range beatTargets {
		e.sendTable(to)
	}
	e.after(wait, e.gossip)
}

// chooseBeatTargets returns the receivers of a heartbeat. Sometimes they include a removed node,
// which may be reachable again. The caller holds mu.
func (e *Endpoint) chooseBeatTargets() []string {
	targets := e.some(e.members(), beatFanout)
	if e.rnd.IntN(probeOneIn) == 0 {
		targets = append(targets, e.some(e.removed(), 1)...)
	}
	return targets
}

// members returns the sorted names of the other members. The caller holds mu.
func (e *Endpoint) members() []string { return e.names(true) }

// removed returns the sorted names of the nodes that are members no more. The caller holds mu.
func (e *Endpoint) removed() []string { return e.names(false) }

func (e *Endpoint) names(present bool) []string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(e.table)) {
		if name != e.name && e.table[name].present == present {
			list = append(list, name)
		}
	}
	return list
}

// some returns up to k random items of a list. The caller holds mu.
func (e *Endpoint) some(list []string, k int) []string {
	list = slices.Clone(list)
	e.rnd.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list[:min(k, len(list))]
}

// removeSilent removes members whose heartbeats have stopped.
func (e *Endpoint) removeSilent() {
	n := e.net
	n.mu.Lock()
	var gone []string
	for _, name := range e.members() {
		if m := e.table[name]; time.Since(m.heard) > n.givenUp {
			m.present = false
			gone = append(gone, name)
		}
	}
	n.mu.Unlock()
	for _, name := range gone {
		n.log.add(e.name, "removes silent member %s", name)
		e.delegate.Gone(name)
	}
}

// A packet is one datagram of gossip. It has either frames or a table.
type packet struct {
	frames [][]byte               // broadcasts, for the delegate
	table  map[string]memberState // a copy of the sender's table
}

// sendTable sends the table of members to a node. This is how heartbeats spread.
func (e *Endpoint) sendTable(to string) {
	e.net.mu.Lock()
	table := e.copyTable()
	e.net.mu.Unlock()
	e.send(to, packet{table: table})
}

// send sends a packet, which the network may delay, repeat or lose.
func (e *Endpoint) send(to string, p packet) {
	n := e.net
	n.mu.Lock()
	defer n.mu.Unlock()
	address := e.table[to].address
	r := n.random("gossip " + e.name + " " + to)
	copies := 1
	if r.Float64() < n.quality.Repeat {
		copies = 2
	}
	for range copies {
		delay := between(r, n.quality.MinDelay, n.quality.MaxDelay)
		if r.Float64() < n.quality.Late {
			delay = between(r, n.quality.MaxDelay, n.quality.LateDelay)
		}
		if r.Float64() < n.quality.Drop {
			continue
		}
		time.AfterFunc(delay, func() { n.arrive(e, address, p) })
	}
}

// copyTable returns a copy of the table of members. The caller holds mu.
func (e *Endpoint) copyTable() map[string]memberState {
	table := make(map[string]memberState, len(e.table))
	for name, m := range e.table {
		table[name] = *m
	}
	return table
}

// arrive delivers a packet to the endpoint at an address.
func (n *Network) arrive(from *Endpoint, address netip.AddrPort, p packet) {
	n.mu.Lock()
	to := n.at(address)
	if to == nil || to.closed || from.dead || n.cut[[2]string{from.name, to.name}] {
		n.mu.Unlock()
		return
	}
	if to.frozen {
		const room = 64 // packets that fit in the socket's buffer
		if len(to.held) < room {
			to.held = append(to.held, func() { n.arrive(from, address, p) })
		}
		n.mu.Unlock()
		return
	}
	to.calls.Add(1)
	n.mu.Unlock()
	defer to.calls.Done()
	for _, f := range p.frames {
		n.log.sum("gossip "+from.name+" "+to.name, f)
		if n.log.verbose {
			h := fnv.New64a()
			h.Write(f)
			n.log.add("net", "gossip %s to %s: %d bytes %x", from.name, to.name, len(f), h.Sum64())
		}
		to.delegate.Gossiped(f)
	}
	to.merge(p.table)
}

// merge updates the table of members with the newer entries of another node.
func (e *Endpoint) merge(known map[string]memberState) {
	for _, name := range slices.Sorted(maps.Keys(known)) {
		theirs := known[name]
		if name == e.name {
			continue
		}
		e.net.mu.Lock()
		mine := e.table[name]
		if mine != nil && !theirs.newer(mine) {
			e.net.mu.Unlock()
			continue
		}
		wasMember := mine != nil && mine.present
		isMember := !theirs.left
		changed := mine == nil || mine.generation != theirs.generation || !bytes.Equal(mine.meta, theirs.meta)
		theirs.heard = time.Now()
		theirs.present = isMember
		e.table[name] = &theirs
		e.net.mu.Unlock()
		switch {
		case isMember && (!wasMember || changed):
			e.net.log.add(e.name, "has member %s", name)
			e.delegate.Present(name, theirs.address, theirs.meta)
		case wasMember && !isMember:
			e.net.log.add(e.name, "learns that %s leaves", name)
			e.delegate.Gone(name)
		}
	}
}

var errUnreachable = errors.New("clustertest: node is unreachable")

// roundTrip waits for the duration of some round trips to an address, and returns the endpoint at
// that address. If the endpoint cannot be reached, roundTrip waits for timeout, and then fails. If
// there is none, the connection is refused.
func (e *Endpoint) roundTrip(ctx context.Context, at netip.AddrPort, trips int, timeout time.Duration) (*Endpoint, error) {
	n := e.net
	n.mu.Lock()
	r := n.random("ask " + e.name + " " + at.String())
	var wait time.Duration
	for range trips {
		wait += between(r, 2*n.quality.MinDelay, 2*n.quality.MaxDelay)
	}
	to := n.at(at)
	reachable := to != nil && n.passable(e, to) && n.passable(to, e)
	n.mu.Unlock()
	if to != nil && !reachable {
		wait = timeout
	}
	select {
	case <-time.After(wait):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case to == nil:
		return nil, syscall.ECONNREFUSED
	case !reachable || !n.passable(e, to) || !n.passable(to, e): // also if cut during the wait
		return nil, errUnreachable
	}
	return to, nil
}

// Join implements cluster.Network.
func (e *Endpoint) Join(at netip.AddrPort) error {
	n := e.net
	const trips, timeout = 1, time.Second
	to, err := e.roundTrip(context.Background(), at, trips, timeout)
	if err != nil {
		return err
	}
	if !to.enter() {
		return syscall.ECONNREFUSED
	}
	defer to.calls.Done()
	n.mu.Lock()
	// merge takes only newer states, so without a new beat a removed node could stay removed.
	e.table[e.name].beat++
	to.table[to.name].beat++
	mine, theirs := e.copyTable(), to.copyTable()
	n.mu.Unlock()
	to.merge(mine)
	time.Sleep(time.Microsecond) // the two merges must not happen at the same moment
	e.merge(theirs)
	return nil
}

// SendMessage delivers a reliable message, which takes a connection of its own.
func (e *Endpoint) SendMessage(m cluster.Member, b []byte) error {
	const trips, timeout = 2, time.Second
	to, err := e.roundTrip(context.Background(), m.Gossip, trips, timeout)
	if err != nil {
		return err
	}
	if !to.enter() {
		return syscall.ECONNREFUSED
	}
	defer to.calls.Done()
	to.delegate.Gossiped(b)
	return nil
}

// SendPacket sends a datagram, which the network may delay, repeat or lose.
func (e *Endpoint) SendPacket(m cluster.Member, b []byte) error {
	e.net.mu.Lock()
	sends := !e.dead && !e.frozen && e.table[m.Name] != nil
	e.net.mu.Unlock()
	if sends {
		e.send(m.Name, packet{frames: [][]byte{b}})
	}
	return nil
}

// Update implements cluster.Network.
func (e *Endpoint) Update(time.Duration) error {
	meta := e.delegate.Meta()
	e.net.mu.Lock()
	own := e.table[e.name]
	own.beat++
	own.meta = meta
	e.net.mu.Unlock()
	e.delegate.Present(e.name, e.address, meta)
	return nil
}

// Leave implements cluster.Network.
func (e *Endpoint) Leave(time.Duration) error {
	e.net.mu.Lock()
	own := e.table[e.name]
	own.beat++
	own.left = true
	members := e.members()
	e.net.mu.Unlock()
	for _, to := range members {
		e.sendTable(to)
	}
	return nil
}

// SetKeys implements cluster.Network. The simulation has no keys.
func (e *Endpoint) SetKeys([]cluster.Key) (int, error) { return 0, errors.ErrUnsupported }

// Close implements cluster.Network.
func (e *Endpoint) Close() error {
	e.net.mu.Lock()
	e.closed = true
	if e.net.ends[e.name] == e {
		delete(e.net.ends, e.name)
	}
	e.net.mu.Unlock()
	e.calls.Wait()
	return nil
}

// Dial implements cluster.Network.
func (e *Endpoint) Dial(ctx context.Context, m cluster.Member) (cluster.Stream, error) {
	n := e.net
	const (
		trips   = 2         // the handshakes of TCP and TLS
		timeout = time.Hour // in effect, only ctx ends the wait
	)
	to, err := e.roundTrip(ctx, m.Gossip, trips, timeout)
	if err != nil {
		return nil, err
	}
	if to.name != m.Name || !to.listens || !to.enter() {
		return nil, syscall.ECONNREFUSED
	}
	n.mu.Lock()
	s := n.newStream(e, to)
	n.mu.Unlock()
	go func() {
		defer to.calls.Done()
		defer s.b.Close()
		to.delegate.Serve(e.name, s.b)
	}()
	return s.a, nil
}
