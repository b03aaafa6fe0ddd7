package sqlite

import (
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
)

// leases are the leases of durable groups. They are only in memory, because no other process can
// use the store. So groups can continue immediately after a restart, and a renewal writes nothing
// to disk.
type leases struct {
	mu    sync.Mutex
	by    map[string]lease // by group
	fence int64            // of the last lease
}

type lease struct {
	holder string
	fence  int64
	until  time.Time
}

// free reports whether holder may have the lease of a group.
func (l *leases) free(group, holder string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	had := l.by[group]
	return had.holder == "" || had.holder == holder || !time.Now().Before(had.until)
}

// renew extends the lease that holder has for a group, and returns the Fence of the lease (see
// mailstore.Lease). Without such a lease it returns 0.
func (l *leases) renew(group, holder string, ttl time.Duration) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	had := l.by[group]
	if had.holder != holder {
		return 0
	}
	had.until = time.Now().Add(ttl)
	l.by[group] = had
	return had.fence
}

// give begins a lease and returns its Fence. last is the Fence of the group's previous lease, as
// stored in the database.
func (l *leases) give(group, holder string, ttl time.Duration, last int64) (fence int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.fence = semantics.Fence(max(l.fence, last), now)
	if l.by == nil {
		l.by = make(map[string]lease)
	}
	l.by[group] = lease{holder, l.fence, now.Add(ttl)}
	return l.fence
}

// valid reports whether a lease was neither released nor given to another holder. Expiry alone does
// not make a lease invalid.
func (l *leases) valid(of *mailstore.Lease) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.by[of.Group].fence == of.Fence && of.Fence != 0
}

// end ends the lease with this fence, or any lease of the group if fence is 0.
func (l *leases) end(group string, fence int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if fence == 0 || l.by[group].fence == fence {
		delete(l.by, group)
	}
}

// giveUp ends the lease of a group if holder has it.
func (l *leases) giveUp(group, holder string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.by[group].holder == holder {
		delete(l.by, group)
	}
}

// holder returns the current holder of a group, or "".
func (l *leases) holder(group string) (holder string, until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if had := l.by[group]; time.Now().Before(had.until) {
		return had.holder, had.until
	}
	return "", time.Time{}
}
