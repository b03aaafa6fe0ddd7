// Package datagrams counts the UDP datagrams between nodes by their size. The counts of both ends show
// whether a firewall drops all datagrams, or a small MTU the large ones.
package datagrams

import (
	"net/netip"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

const (
	// sizeStep is the width of a class of sizes in bytes. The last class has no upper limit.
	sizeStep = 32
	classes  = 48
	// period is the time that one generation of counts covers.
	period = 15 * time.Second
	// Received datagrams are counted for longer than sent ones, so that they include all of those,
	// although the periods of two nodes are not aligned.
	sentPeriods     = 3
	receivedPeriods = sentPeriods + 2
	// maxPeers limits the addresses with counts, since anybody can send a datagram.
	maxPeers = 1000
	// minLost large datagrams must be missing while minArrivedPercent of the others arrive. A node that is
	// overloaded drops datagrams of all sizes.
	minLost           = 5
	minArrivedPercent = 90
)

// Sizes has the number of datagrams in each class of sizes.
type Sizes [classes]uint32

func (s *Sizes) add(other *Sizes) {
	for class, n := range other {
		s[class] += n
	}
}

func sum(counts []uint32) (total uint64) {
	for _, n := range counts {
		total += uint64(n)
	}
	return total
}

// Counts has the recent datagrams between a node and one peer. It travels as JSON.
type Counts struct {
	Sent     Sizes `json:"sent"`
	Received Sizes `json:"received"`
	// Arriving means that a datagram was received within the last period. Probes alone are more frequent.
	Arriving bool `json:"arriving"`
}

// A Counter counts the datagrams of one node. The zero value is ready for use, from any number of
// goroutines.
type Counter struct {
	mu    sync.Mutex
	began time.Time
	peers lru.Map[netip.AddrPort, [receivedPeriods]generation]
}

// A generation has the counts of one period.
type generation struct {
	number         int64
	sent, received Sizes
	lastReceived   time.Time
}

// Sent counts a datagram to a peer.
func (c *Counter) Sent(to netip.AddrPort, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current(to).sent[classOf(size)]++
}

// Received counts a datagram from a peer.
func (c *Counter) Received(from netip.AddrPort, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.current(from)
	g.received[classOf(size)]++
	g.lastReceived = time.Now()
}

func classOf(size int) int { return min(size/sizeStep, classes-1) }

// periodNumber returns the number of the present period. c.mu is held.
func (c *Counter) periodNumber() int64 {
	if c.began.IsZero() {
		c.began = time.Now()
	}
	return int64(time.Since(c.began) / period)
}

// current returns the counts of the present period. c.mu is held.
func (c *Counter) current(peer netip.AddrPort) *generation {
	generations := c.peers.At(unmap(peer), 1)
	if c.peers.Size() > maxPeers {
		c.peers.RemoveOldest()
	}
	number := c.periodNumber()
	g := &generations[number%receivedPeriods]
	if g.number != number {
		*g = generation{number: number}
	}
	return g
}

func unmap(peer netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(peer.Addr().Unmap().WithZone(""), peer.Port())
}

// Of returns the recent counts for a peer.
func (c *Counter) Of(peer netip.AddrPort) (counts Counts) {
	c.mu.Lock()
	defer c.mu.Unlock()
	generations := c.peers.Get(unmap(peer))
	if generations == nil {
		return counts
	}
	now := c.periodNumber()
	for i := range generations {
		g := &generations[i]
		if now-g.number < sentPeriods {
			counts.Sent.add(&g.sent)
		}
		if now-g.number < receivedPeriods {
			counts.Received.add(&g.received)
		}
		if time.Since(g.lastReceived) < period {
			counts.Arriving = true
		}
	}
	return counts
}

// A Loss is a pattern of lost datagrams. The zero value means that the counts show none.
type Loss struct {
	Total     bool // in at least one direction, no datagram arrives
	AboveSize int  // only datagrams with more than so many bytes are lost
}

// Compare finds the loss between two nodes. other is nil if the peer has not sent its counts.
func Compare(own Counts, other *Counts) Loss {
	switch {
	case !own.Arriving, other != nil && !other.Arriving:
		return Loss{Total: true}
	case other == nil:
		return Loss{}
	}
	return Loss{AboveSize: max(sizeLimit(&own.Sent, &other.Received), sizeLimit(&other.Sent, &own.Received))}
}

// sizeLimit returns Loss.AboveSize for one direction.
func sizeLimit(sent, received *Sizes) int {
	firstLost := classes
	for firstLost > 0 && received[firstLost-1] == 0 {
		firstLost--
	}
	othersArrive := sum(received[:])*100 >= sum(sent[:firstLost])*minArrivedPercent
	if sum(sent[firstLost:]) < minLost || !othersArrive {
		return 0
	}
	return firstLost * sizeStep
}
