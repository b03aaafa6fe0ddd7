package sharedlogins

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/base/pause"
)

const (
	// acquireTimeout is the longest time for which a login waits for the coordinator's answer.
	acquireTimeout = time.Second
	// maxLeaseTerm is the upper bound of auth.throttle_max.
	maxLeaseTerm = 10 * time.Minute
	// maxLeased is the number of subjects in a leaseTable. The least recently leased ones make
	// room.
	maxLeased = 100_000
)

// A Lease is the right to check a password while logins are delayed. The coordinator grants it: the
// first node by name that supports leases.
type Lease struct {
	ID    uint64 `json:"id"` // random
	Terms []Term `json:"terms"`
}

// A Term is the time for which a Lease excludes other leases for a subject.
type Term struct {
	Subject  string        `json:"subject"` // a user, an address, or both
	Duration time.Duration `json:"duration"`
}

// Nodes returns the number of nodes in the cluster, or 1 without a cluster.
func (m *Memory) Nodes() int {
	c := m.cluster.Load()
	if c == nil {
		return 1
	}
	return len(c.peers.Others()) + 1
}

// Acquire asks the coordinator for a lease. The result is false if another lease has one of its
// subjects. If no node answers in time, this node decides for itself.
func (m *Memory) Acquire(ctx context.Context, l Lease) bool {
	c := m.cluster.Load()
	if c == nil {
		return true
	}
	askCtx, cancel := context.WithTimeout(ctx, acquireTimeout)
	defer cancel()
	for _, node := range slices.Sorted(slices.Values(c.peers.Others())) {
		if node > c.peers.Self() {
			break
		}
		reply, err := exchange(askCtx, c.peers, node, message{Acquire: &l})
		if err != nil && ctx.Err() == nil {
			c.logUnanswered(node, err)
		}
		if err == nil && reply.Granted != nil { // witnesses do not decide
			return *reply.Granted
		}
	}
	return m.leases.acquire(l)
}

// Release ends a lease before its time. It never waits.
func (m *Memory) Release(l Lease) {
	m.leases.release(l)
	select {
	case m.ended <- l:
	default: // the lease expires
	}
	pause.Wake(m.wake)
}

// A leaseTable has the leases that this node has granted. The zero value is empty.
type leaseTable struct {
	mu      sync.Mutex
	holders lru.Map[digest, holder] // by subject
}

type holder struct {
	id    uint64
	until time.Time
}

func (t Term) key() digest { return digestOf("lease", t.Subject) }

// acquire grants a lease if all of its subjects are free.
func (t *leaseTable) acquire(l Lease) bool {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, term := range l.Terms {
		h := t.holders.Get(term.key())
		if h != nil && now.Before(h.until) {
			return false
		}
	}
	for _, term := range l.Terms {
		duration := min(term.Duration, maxLeaseTerm)
		*t.holders.At(term.key(), 1) = holder{id: l.ID, until: now.Add(duration)}
		if t.holders.Size() > maxLeased {
			t.holders.RemoveOldest()
		}
	}
	return true
}

// release frees the subjects that the lease still has.
func (t *leaseTable) release(l Lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, term := range l.Terms {
		h := t.holders.Get(term.key())
		if h != nil && h.id == l.ID {
			t.holders.Remove(term.key())
		}
	}
}
