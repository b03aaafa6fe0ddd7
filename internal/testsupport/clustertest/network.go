package clustertest

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"
)

// A Quality describes the links between nodes. Streams behave like TCP: they are delayed, but
// neither lose, repeat nor reorder bytes.
type Quality struct {
	MinDelay, MaxDelay time.Duration
	Drop, Repeat       float64 // probability for each gossip packet
	// Probability that a gossip packet takes up to LateDelay, and so arrives out of order.
	Late      float64
	LateDelay time.Duration // upper limit
}

// A Network connects nodes within one bubble of testing/synctest. Its behaviour follows from its
// seed and the actions of the nodes. Every link has its own random numbers, so the order in which
// two links are used at the same moment does not matter.
type Network struct {
	seed uint64
	log  *Log

	mu          sync.Mutex
	quality     Quality
	gossipEvery time.Duration
	givenUp     time.Duration // a member is removed after this time without a heartbeat
	ends        map[string]*Endpoint
	cut         map[[2]string]bool // by sender and receiver; true: no bytes pass from one to the other
	links       map[string]*rand.Rand
	streams     []*stream // all open streams, the oldest first
	generation  uint64
	serial      map[[2]string]int
}

// NewNetwork returns a network without nodes. gossipEvery is the interval of gossip. A member is
// removed when it has sent no heartbeat for the time givenUp. log may be nil. The network also
// works outside of a bubble, in real time, but then a seed does not repeat exactly.
func NewNetwork(seed uint64, q Quality, gossipEvery, givenUp time.Duration, log *Log) *Network {
	if log == nil {
		log = newLog(false)
	}
	return &Network{
		seed:        seed,
		log:         log,
		quality:     q,
		gossipEvery: gossipEvery,
		givenUp:     givenUp,
		ends:        make(map[string]*Endpoint),
		cut:         make(map[[2]string]bool),
		links:       make(map[string]*rand.Rand),
		serial:      make(map[[2]string]int),
	}
}

// random returns the random numbers of the link or action with this name. The caller holds mu.
func (n *Network) random(what string) *rand.Rand {
	r := n.links[what]
	if r == nil {
		r = newRandom(n.seed, what)
		n.links[what] = r
	}
	return r
}

// newRandom returns random numbers that follow from a seed and a name.
func newRandom(seed uint64, what string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(what))
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

// between returns a random duration between two limits. It is random to the nanosecond, so that no
// two events happen at the same moment.
func between(r *rand.Rand, from, to time.Duration) time.Duration {
	return from + time.Duration(r.Int64N(int64(max(to-from, 0))+1))
}

// Cut stops the traffic from one node to another if on is true, otherwise restores it. During the
// cut, packets are lost. Streams continue after the cut, unless one end has closed them.
func (n *Network) Cut(from, to string, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]string{from, to}] = on
	n.releaseHeld()
}

// Break resets the streams between two nodes. Bytes in transit arrive in part or not at all.
func (n *Network) Break(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.random("break " + a + " " + b)
	for _, s := range append([]*stream(nil), n.streams...) {
		if s.a.name == a && s.b.name == b || s.a.name == b && s.b.name == a {
			s.reset(r)
		}
	}
}

// Freeze stops a node, or lets it continue. A frozen node neither reads nor writes.
func (n *Network) Freeze(name string, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.ends[name]; e != nil {
		e.frozen = on
		n.releaseHeld()
		if !on {
			packets := e.held
			e.held = nil
			for i, p := range packets {
				time.AfterFunc(time.Duration(i+1)*time.Microsecond, p)
			}
		}
	}
}

// Kill ends a node's endpoint as if its process had ended or, if silently is true, as if its
// machine had failed. The endpoint must still be closed afterwards.
func (n *Network) Kill(name string, silently bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.ends[name]
	if e == nil {
		return
	}
	delete(n.ends, name)
	e.dead = true
	r := n.random("kill " + name)
	for _, s := range append([]*stream(nil), n.streams...) {
		switch {
		case s.a.end != e && s.b.end != e:
		case silently:
			s.vanish(e)
		default:
			s.reset(r)
		}
	}
}

// releaseHeld continues the delivery on streams whose links and nodes work again. The caller holds
// mu.
func (n *Network) releaseHeld() {
	for _, s := range n.streams {
		s.a.release()
		s.b.release()
	}
}

// passable reports whether bytes from one endpoint reach the other now. The caller holds mu.
func (n *Network) passable(from, to *Endpoint) bool {
	return !from.dead && !to.dead && !to.frozen && !n.cut[[2]string{from.name, to.name}]
}

// at returns the endpoint at an address, or nil if there is none, as after Kill or Close. It ignores
// the port. The caller holds mu.
func (n *Network) at(a netip.AddrPort) *Endpoint {
	for _, e := range n.ends {
		if e.address.Addr() == a.Addr() {
			return e
		}
	}
	return nil
}

// addressOf returns the address of the node with this number.
func addressOf(number int) netip.AddrPort {
	return netip.MustParseAddrPort(fmt.Sprintf("10.0.0.%d:7946", number))
}
