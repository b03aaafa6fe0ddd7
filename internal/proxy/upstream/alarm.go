package upstream

import (
	"context"
	"time"
)

// An alarm ends the wait of a loop that decides on its next step from shared state. The loop calls
// reset, reads the state, and then calls wait. Whoever changes the state calls ring. The lock of the
// state guards the alarm too.
type alarm struct {
	rung   bool
	cancel context.CancelFunc // ends the present wait; may be nil
}

// ring ends the present wait, or the one that is about to begin.
func (a *alarm) ring() {
	a.rung = true
	if a.cancel != nil {
		a.cancel()
	}
}

// reset follows a wait.
func (a *alarm) reset() {
	a.ring()
	*a = alarm{}
}

// wait returns a context that ends when the alarm rings, or at the deadline unless that is zero. It returns
// nil if the alarm has rung since reset.
func (a *alarm) wait(deadline time.Time) (until context.Context) {
	switch {
	case a.rung:
	case deadline.IsZero():
		until, a.cancel = context.WithCancel(context.Background())
	default:
		until, a.cancel = context.WithDeadline(context.Background(), deadline)
	}
	return until
}
