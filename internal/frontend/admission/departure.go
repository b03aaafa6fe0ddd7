package admission

// This file lets a queue find out that a client has left, so that no work begins for it. Unlike
// the end of a context, this interrupts nothing that has begun: a wrong password must still be counted.

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// DepartureGrace is the wait before which no client counts as gone. A script that has closed only
// its half of the connection looks the same, and is served unless the node is behind.
const DepartureGrace = time.Second

// ErrLeft is the error for work that has not begun because its client has left.
var ErrLeft = errors.New("the client has left while its login was queued")

// ErrLeftAfterMiss is ErrLeft for a client that has learned from the wait: another password would
// have been accepted without it.
var ErrLeftAfterMiss = fmt.Errorf("%w", ErrLeft)

type clientKey struct{}

// WithClient returns a context for the work of a client. Any goroutine may call hungUp.
func WithClient(ctx context.Context, hungUp func() bool) context.Context {
	return context.WithValue(ctx, clientKey{}, hungUp)
}

// ClientLeft reports whether the client of ctx, which has waited since the given time, has left.
func ClientLeft(ctx context.Context, since time.Time) bool {
	if time.Since(since) < DepartureGrace {
		return false
	}
	hungUp, ok := ctx.Value(clientKey{}).(func() bool)
	return ok && hungUp()
}

// NextCheck returns a channel that gets a value when ClientLeft should be called again, or nil if
// ctx has no client. The intervals double, so that a long queue costs little.
func NextCheck(ctx context.Context, since time.Time) <-chan time.Time {
	const maxInterval = 8 * DepartureGrace
	if !HasClient(ctx) {
		return nil
	}
	return time.After(min(max(time.Since(since), DepartureGrace), maxInterval))
}

// HasClient reports whether ctx comes from WithClient.
func HasClient(ctx context.Context) bool { return ctx.Value(clientKey{}) != nil }
