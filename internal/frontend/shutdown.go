package frontend

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

// NoLimit is the limit of a shutdown that takes as long as the planned end of its clients.
const NoLimit time.Duration = math.MaxInt64

// SetGrace sets ending.Options.Grace for later drains and shutdowns.
func (s *Set) SetGrace(grace time.Duration) { s.grace.Store(int64(grace)) }

// NewPlan returns a Plan with the node's grace period.
func (f *Frontend) NewPlan(cause ending.Cause, why Reason) *ending.Plan {
	return ending.NewPlan(cause, ending.Options{Reason: why, Grace: f.Grace(), Log: f.o.Log})
}

// Grace returns the node's grace period.
func (f *Frontend) Grace() time.Duration {
	return cmp.Or(time.Duration(f.set.grace.Load()), defaults.ServerGracePeriod)
}

// endBy begins the planned end of a client.
func endBy(plan *ending.Plan, c Client) {
	if session, hasWork := c.(ending.Session); hasWork {
		plan.Add(session)
		return
	}
	c.Leave(plan.Reason())
}

// isLeaving reports whether the node is ending a connection.
func isLeaving(c Client) bool {
	session, hasWork := c.(ending.Session)
	return hasWork && (session.Work().Planned() || session.Work().Ended())
}

// shutdownPlan returns the Plan for a shutdown. If there is a limit, all running commands may use it up,
// and the caller enforces it.
func (f *Frontend) shutdownPlan(limit time.Duration) *ending.Plan {
	if limit == NoLimit {
		return f.NewPlan(ending.Shutdown, Shutdown)
	}
	return ending.NewPlan(ending.TimedShutdown, ending.Options{Reason: Shutdown, Grace: min(f.Grace(), limit), Log: f.o.Log})
}

// Shutdown closes the listeners, begins the planned end of all clients, and returns when they are gone.
// If ctx ends first, it closes their connections, and returns the error of ctx. If the planned end has
// closed some, the error is context.DeadlineExceeded.
func (f *Frontend) Shutdown(ctx context.Context) error {
	f.set.mu.Lock()
	f.beginClose() // with the lock, so that no client is admitted later
	f.set.mu.Unlock()
	limit := NoLimit
	if deadline, limited := ctx.Deadline(); limited {
		limit = time.Until(deadline)
	}
	plan := f.shutdownPlan(limit)
	for _, c := range f.all() {
		endBy(plan, c)
	}

	waiting, stopWaiting := context.WithCancel(ctx)
	var err error
	var watch sync.WaitGroup
	watch.Go(func() {
		awaitPlan(waiting, plan)
		err = ctx.Err()
		plan.WarnOfDownloads()
		for _, c := range f.all() {
			c.Close()
		}
		if f.o.Abort != nil {
			f.o.Abort()
		}
	})
	f.open.Wait()
	stopWaiting()
	watch.Wait()
	if err == nil && plan.Progress().Forced {
		return context.DeadlineExceeded
	}
	return err
}

// awaitPlan returns when ctx ends, or when the Plan has closed its last connection by force. The
// command of such a connection may still hang in the store.
func awaitPlan(ctx context.Context, plan *ending.Plan) {
	if pause.Sleep(ctx, ending.MinTime) != nil {
		return
	}
	for range pause.Ticks(ctx, ending.CheckInterval) {
		if plan.Progress().DoneFor(0) {
			return
		}
	}
}
