package frontend

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
)

// Drain sends the clients of all Frontends away, in groups of the given size with a pause between them, so
// that they do not all reach other nodes at the same time. Idle clients come first. After each group and
// at the end, Drain reports the number of remaining clients. It returns nil when none are left, or the
// cause of ctx. New clients are sent away too: close the listeners first.
func (s *Set) Drain(ctx context.Context, size int, pause time.Duration, report func(left int)) error {
	s.Drains.Add(1)
	defer s.Drains.Add(-1)
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		group, left := s.nextGroup(size)
		s.drainGroup(group)
		if len(group) > 0 || left == 0 {
			report(left)
		}
		if left == 0 {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// drainGroup begins the planned end of some clients.
func (s *Set) drainGroup(group []Client) {
	if len(group) == 0 {
		return
	}
	s.mu.Lock()
	plan := s.frontends[0].NewPlan(ending.NodeDrain, Drained)
	s.mu.Unlock()
	for _, c := range group {
		endBy(plan, c)
	}
}

// nextGroup returns idle clients, or busy ones if none is idle, and the number of all clients.
func (s *Set) nextGroup(size int) (group []Client, left int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var idle, busy []Client
	for _, f := range s.frontends {
		left += len(f.clients) + f.stats.Arriving
		for c := range f.clients {
			list := &idle
			if session, hasWork := c.(ending.Session); hasWork {
				work := session.Work()
				if work.Planned() {
					continue
				}
				if work.Activity()&ending.Running != 0 {
					list = &busy
				}
			}
			if len(*list) < size {
				*list = append(*list, c)
			}
		}
	}
	if len(idle) == 0 {
		return busy, left
	}
	return idle, left
}

// Open returns the number of clients at all Frontends.
func (s *Set) Open() int {
	_, n := s.nextGroup(0)
	return n
}

// SetDraining(true) begins the planned end of all clients, and refuses new ones until SetDraining(false).
func (f *Frontend) SetDraining(on bool) {
	f.set.mu.Lock()
	f.draining = on
	f.set.mu.Unlock()
	if !on {
		return
	}
	plan := f.NewPlan(ending.NodeDrain, Drained)
	for _, c := range f.all() {
		endBy(plan, c)
	}
}
