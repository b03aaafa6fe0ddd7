package director

import (
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
)

// A drain goes only as fast as the servers can follow. Otherwise its users would wait in the node's queue of
// logins, where nobody tells them of new mail, although the old server could still serve them.

// CountRelocation counts a move within a pool as unfinished, until done is called. The caller counts a move only
// while it waits for a server, or for this node's limits of logins.
func (d *Director) CountRelocation(pool string) (done func()) {
	d.addRelocations(pool, 1)
	return func() { d.addRelocations(pool, -1) }
}

func (d *Director) addRelocations(pool string, n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unfinishedRelocations[pool] += n
	if d.unfinishedRelocations[pool] == 0 {
		delete(d.unfinishedRelocations, pool)
	}
}

// drainQueues has the users of draining servers who wait for their turns, by pool.
type drainQueues map[string][]*user

// evictNext evicts a user of any pool that has fewer unfinished moves than the rate. It returns when it must
// be called again, or nil if no user is left. d.mu is held.
func (d *Director) evictNext(queues drainQueues) <-chan time.Time {
	for pool, users := range queues {
		if d.unfinishedRelocations[pool] >= d.rate {
			continue
		}
		i := slices.IndexFunc(users, d.misplaced)
		if i < 0 {
			delete(queues, pool)
			continue
		}
		d.evict(users[i])
		queues[pool] = users[i+1:]
		return time.After(time.Second / time.Duration(d.rate))
	}
	if len(queues) == 0 {
		return nil
	}
	return time.After(ending.CheckInterval)
}
