package director

import (
	"context"
	"maps"
	"slices"
)

// moveUsers lets users leave servers that they may no longer use. Users of a draining server leave
// one after another.
func (d *Director) moveUsers(ctx context.Context) {
	for ctx.Err() == nil {
		changed := d.o.Decisions.Changed()
		d.drain(ctx, d.evictMisplaced(), changed)
	}
}

// evictMisplaced evicts the users who must leave now, and returns those of draining servers.
func (d *Director) evictMisplaced() drainQueues {
	draining := drainQueues{}
	d.mu.Lock()
	for s := range d.servers {
		d.noteVacancy(s)      // a short drain may be over before the next assessment
		d.forgetWorkIfGone(s) // and so may "down"
		if d.InUse(s.id) {
			clear(s.keptInDrain)
		}
	}
	users := slices.Collect(maps.Values(d.users))
	d.mu.Unlock()
	for _, u := range users {
		d.mu.Lock() // for each user, so that logins go on
		switch {
		case !d.misplaced(u):
		case d.draining(u):
			draining[u.pool] = append(draining[u.pool], u)
		default:
			d.evict(u)
		}
		d.mu.Unlock()
	}
	return draining
}

// drain evicts users at the configured rate, or as fast as the servers can follow. It returns when a
// decision or the condition of a server has changed.
func (d *Director) drain(ctx context.Context, queues drainQueues, changed <-chan struct{}) {
	for {
		d.mu.Lock()
		next := d.evictNext(queues)
		d.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-changed:
			return
		case <-d.moveDue:
			return
		case <-next:
		}
	}
}

// misplaced reports whether u must be told to leave its server. d.mu is held.
func (d *Director) misplaced(u *user) bool {
	return u.granted && !u.leaving && find(d.candidates(u), u.server.hash) == nil
}

// draining reports whether u can wait for its turn to leave. d.mu is held.
func (d *Director) draining(u *user) bool {
	return !u.server.dead() && d.o.Decisions.Get(State+u.server.id) == Draining
}
