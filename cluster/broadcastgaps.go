package cluster

import (
	"maps"
	"sync"
	"time"
)

const (
	// gapWait is the time after which a missing broadcast counts as lost. Until then it may be on a
	// longer way, or in the queue of a busy node.
	gapWait = 2 * time.Second
	// maxGaps is the largest number of missing broadcasts that are awaited.
	maxGaps = maxBroadcasts
)

// A broadcastID identifies a broadcast in the whole cluster.
type broadcastID struct {
	origin uint64 // the instance that has published the event
	number uint64
}

// broadcastGaps counts lost broadcasts by the gaps in each origin's numbers. So it also sees the
// losses in the network, in the system's buffers and in memberlist. The zero value is ready.
type broadcastGaps struct {
	mu      sync.Mutex
	highest map[uint64]uint64         // the highest number, by origin
	missing map[broadcastID]time.Time // since when
	lost    uint64
}

// arrived records a broadcast.
func (g *broadcastGaps) arrived(id broadcastID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	highest, known := g.highest[id.origin]
	if known && id.number <= highest {
		delete(g.missing, id)
		return
	}
	if g.highest == nil || !known && len(g.highest) >= maxInbounds {
		g.highest = make(map[uint64]uint64)
	}
	g.highest[id.origin] = id.number
	if !known {
		return // earlier broadcasts may precede this node's start
	}

	skipped := id.number - highest - 1
	if skipped > uint64(maxGaps-len(g.missing)) {
		g.lost += skipped
		return
	}
	if g.missing == nil {
		g.missing = make(map[broadcastID]time.Time)
	}
	for number := highest + 1; number < id.number; number++ {
		g.missing[broadcastID{origin: id.origin, number: number}] = time.Now()
	}
}

// count returns the number of lost broadcasts.
func (g *broadcastGaps) count() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	awaited := len(g.missing)
	maps.DeleteFunc(g.missing, func(_ broadcastID, since time.Time) bool { return time.Since(since) >= gapWait })
	g.lost += uint64(awaited - len(g.missing))
	return g.lost
}
