package connpool

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/clientcommand"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// A client whose command gets no connection is disconnected. Its next login would only add to the load of a busy
// backend, so a read first waits.
const (
	maxBusyWait    = time.Minute
	firstBusyPause = 500 * time.Millisecond
	maxBusyPause   = 4 * time.Second
)

// An obstacleError means that a request has got no connection, although no login has failed.
type obstacleError struct{ obstacle scheduler.Obstacle }

func (e obstacleError) Error() string { return e.obstacle.String() }

// isBusy reports whether err means that the backend throttles the user, or that no connection is free.
func isBusy(err error) bool {
	if e, ok := errors.AsType[obstacleError](err); ok {
		return e.obstacle == scheduler.Busy || e.obstacle == scheduler.OwnLimit || e.obstacle == scheduler.BackendLimit
	}
	isThrottled := errors.Is(err, ErrThrottled) || loginVerdict(err).Reason == refusal.Throttled
	return isThrottled || errors.Is(err, errBusy) || atLimit(err)
}

// WaitWhileBusy calls try, which needs a connection. For a client's command that only reads, it repeats the call
// while the backend is busy, up to a deadline. For other callers the deadline is zero.
func WaitWhileBusy(ctx context.Context, try func(deadline time.Time) error) error {
	command := clientcommand.From(ctx)
	if !command.OnlyReads() {
		return try(time.Time{})
	}
	deadline := time.Now().Add(maxBusyWait)
	for attempt := 1; ; attempt++ {
		if command.Abandoned() {
			return unavailable(context.Canceled)
		}
		if timeout := command.Timeout(); timeout != nil {
			return unavailable(timeout)
		}
		err := try(deadline)
		if err == nil || !isBusy(err) {
			return err
		}
		left := time.Until(deadline)
		if left <= 0 {
			command.TimeOut(err)
			return err
		}
		if err := pause.Sleep(ctx, min(backoff.Delay(firstBusyPause, maxBusyPause, attempt), left)); err != nil {
			return err
		}
	}
}

// awaitUntil is Await with a deadline, which may be zero.
func (t *Ticket) awaitUntil(ctx context.Context, deadline time.Time) (*Lease, error) {
	if deadline.IsZero() || isClosed(t.ready) {
		return t.Await(ctx)
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-timer.C:
		t.Cancel()
		return nil, unavailable(obstacleError{scheduler.Busy})
	case <-t.ready:
	case <-ctx.Done():
	}
	return t.Await(ctx)
}
