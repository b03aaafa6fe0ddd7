package director

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A server is vacated when users have to leave it. Until they expire, its caches may be outdated for them, so
// no order should send them back.

// noteVacancy marks a server as vacated if its users cannot stay. d.mu is held.
func (d *Director) noteVacancy(s *server) {
	if s.condition >= failing || !d.InUse(s.id) {
		d.vacate(s)
	}
}

// vacate notes that users whom this node has served there leave a server. d.mu is held.
func (d *Director) vacate(s *server) {
	ends := s.lastServed.Add(UserExpiry)
	if ends.Sub(d.vacancyEnds[s.id]) > time.Second { // a drain must not send a report for each user
		pause.Wake(d.statusDue)
	}
	if ends.After(time.Now()) {
		d.vacancyEnds[s.id] = ends
	}
}

// forgetVacancies bounds the records of servers that have left their pools. d.mu is held.
func (d *Director) forgetVacancies() {
	maps.DeleteFunc(d.vacancyEnds, func(_ string, ends time.Time) bool { return ends.Before(time.Now()) })
}

// vacatedFor returns how long a server still counts as vacated, according to any node. d.mu is held.
func (d *Director) vacatedFor(s *server) time.Duration {
	return max(time.Until(d.vacancyEnds[s.id]), time.Until(s.vacancyEndsElsewhere), 0)
}

// DrainWait returns how long the drain of a server (UPSTREAM/ADDRESS) should wait, and the vacated server to
// which it could send users back. A server that has no users to keep, or cannot serve them, need not wait.
func (d *Director) DrainWait(id string) (delay time.Duration, vacated string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	drained := d.serverNamed(id)
	if drained == nil || !d.works(drained) || WeightOf(d.Decided(Weight+id)) == 0 {
		return 0, ""
	}
	for _, s := range d.pools[drained.pool].servers {
		if s != drained && d.works(s) && d.vacatedFor(s) > delay {
			delay = d.vacatedFor(s)
			vacated = s.id
		}
	}
	return delay, vacated
}

// AwaitDrain waits until DrainWait is over, but no longer than UserExpiry. It fails if ctx ends, or if an
// administrator gives the server another state meanwhile.
func (d *Director) AwaitDrain(ctx context.Context, id string) error {
	before := d.o.Decisions.decision(State + id)
	ends := time.Now().Add(UserExpiry)
	for {
		changed := d.o.Decisions.Changed()
		state := d.o.Decisions.decision(State + id)
		if !state.At.Equal(before.At) && state.Value != Draining {
			return fmt.Errorf("it was marked as %s while the drain was waiting", cmp.Or(state.Value, "up"))
		}
		delay, _ := d.DrainWait(id)
		delay = min(delay, time.Until(ends))
		if delay <= 0 || ctx.Err() != nil {
			return ctx.Err()
		}
		sleep(ctx, min(delay, assessEvery), changed)
	}
}

// works reports whether a server is in use, and can serve its users. d.mu is held.
func (d *Director) works(s *server) bool {
	return d.InUse(s.id) && s.condition < failing && !s.hangs
}

// waitShownFor is how long operators see that users have had to wait because of a server that is not failing.
const waitShownFor = 10 * time.Second

// noteRefusal remembers that u has to wait for one of the candidates. Operators see that at the user's
// last server, or at the awaited ones if a reload has removed it. d.mu is held.
func (d *Director) noteRefusal(u *user, candidates []choice, recent recentUse) {
	if last := d.serverWithHash(u.pool, recent.last); last != nil {
		d.noteWait(last, recent.remaining())
		return
	}
	ends := time.Now().Add(recent.remaining())
	for _, c := range candidates {
		if recent.isOutdated(c.server) && ends.After(c.awaitedUntil) {
			c.awaitedUntil = ends
			c.awaitedFrom = recent.last
		}
	}
}

// awaitedFor returns PoolServer.AwaitedFor. d.mu is held.
func (d *Director) awaitedFor(s *server) time.Duration {
	if d.serverWithHash(s.pool, s.awaitedFrom) != nil {
		return 0
	}
	return max(time.Until(s.awaitedUntil), 0)
}

// noteWait remembers that a user of a substitute that does not work has to wait for an earlier server.
// d.mu is held.
func (d *Director) noteWait(s *server, wait time.Duration) {
	s.lastWait = time.Now()
	if ends := s.lastWait.Add(wait); ends.After(s.waitEnds) {
		s.waitEnds = ends
	}
}

// usersWaitFor returns PoolServer.UsersWaitFor. d.mu is held.
func (d *Director) usersWaitFor(s *server) time.Duration {
	hasRecovered := s.condition < failing && time.Since(s.lastWait) > waitShownFor
	if hasRecovered || !d.InUse(s.id) {
		return 0
	}
	return max(time.Until(s.waitEnds), 0)
}
