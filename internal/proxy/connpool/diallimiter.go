package connpool

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
)

// A dialLimiter limits the rate of new connections to a server. While the server is down, it allows
// only an occasional connection, which shows whether the server is back.
//
// It does not use rate.Limiter, which gives a cancelled turn back only if no later one is reserved.
// In a reconnect storm, clients that give up would then keep delaying the others.
type dialLimiter struct {
	o          *Options
	background chan struct{} // has a value while a caller of acquireSpare is first in line

	mu       sync.Mutex
	next     time.Time // when the next connection would be due without bursts
	failures int       // in a row
	failedAt time.Time // of the last failure
	retryAt  time.Time // end of the back-off
	probe    *probe    // nil unless one is in progress
}

// A probe is the one connection that finds out whether the server is back.
type probe struct {
	began   time.Time
	greeted bool          // by the server, so others need not wait for the login
	done    chan struct{} // closed at the greeting, or at the end without one
}

func newProbe(now time.Time) *probe {
	return &probe{began: now, done: make(chan struct{})}
}

var (
	errDown = errors.New("server could not be reached a moment ago, and the next attempt is not due yet")
	errBusy = errors.New("too many logins at once")
)

// acquire waits until the caller may connect. If it returns nil, the caller must report the outcome
// to done.
func (g *dialLimiter) acquire(ctx context.Context) error {
	d, err := g.reserve(time.Now())
	if errors.Is(err, errDown) {
		g.awaitProbe(ctx) // after an outage, many clients return at once
		d, err = g.reserve(time.Now())
	}
	if err != nil || d <= 0 {
		return err
	}
	err = pause.Sleep(ctx, d)
	if err != nil {
		g.mu.Lock()
		g.next = g.next.Add(-g.o.Current().LoginInterval) // the turn is free for the next caller
		g.mu.Unlock()
		g.done(err, false)
	}
	return err
}

// acquireUrgent is acquire for a client that has no other connection. The back-off may last long
// after the server is back, so the client shortens it to BackoffMin, and waits for its end if that
// is near.
func (g *dialLimiter) acquireUrgent(ctx context.Context) error {
	wait := g.shortenBackoff()
	if wait > 0 && wait <= scheduler.Slow {
		if err := pause.Sleep(ctx, wait); err != nil {
			return err
		}
	}
	return g.acquire(ctx)
}

// shortenBackoff lets the back-off end at most BackoffMin after the last failure, and returns the
// time that is left of it.
func (g *dialLimiter) shortenBackoff() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failures == 0 {
		return 0
	}
	earliest := g.failedAt.Add(g.o.Current().BackoffMin)
	if earliest.Before(g.retryAt) {
		g.retryAt = earliest
	}
	return time.Until(g.retryAt)
}

// acquireSpare is acquire for a connection for which no client waits, until hurry is closed. It leaves
// half of the burst to clients, so they never queue behind the logins after a restart of the server.
func (g *dialLimiter) acquireSpare(ctx context.Context, hurry <-chan struct{}) error {
	select {
	case g.background <- struct{}{}:
		defer func() { <-g.background }()
	case <-hurry:
		return g.acquireUrgent(ctx)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for wait := g.untilSpareTurn(); wait > 0; wait = g.untilSpareTurn() {
		select {
		case <-time.After(wait):
		case <-hurry:
			return g.acquireUrgent(ctx)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return g.acquire(ctx)
}

func (g *dialLimiter) untilSpareTurn() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Until(g.next.Add(-time.Duration(g.o.Current().LoginBurst/2) * g.o.Current().LoginInterval))
}

// awaitProbe waits for the outcome of the probe in progress, if there is one and it is not slow.
// So a server that hangs holds up few clients.
func (g *dialLimiter) awaitProbe(ctx context.Context) {
	g.mu.Lock()
	p := g.probe
	g.mu.Unlock()
	if p == nil {
		return
	}
	left := 2*scheduler.Slow - time.Since(p.began)
	if left <= 0 {
		return
	}
	select {
	case <-p.done:
	case <-time.After(left):
	case <-ctx.Done():
	}
}

// reserve returns the time for which the caller must wait.
func (g *dialLimiter) reserve(now time.Time) (time.Duration, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	inDoubt := g.probe != nil && !g.probe.greeted
	if g.failures > 0 && (inDoubt || now.Before(g.retryAt)) {
		return 0, unavailable(errDown)
	}
	d := time.Duration(0)
	if interval := g.o.Current().LoginInterval; interval > 0 {
		if g.next.Before(now) {
			g.next = now
		}
		d = g.next.Sub(now) - time.Duration(max(g.o.Current().LoginBurst, 1)-1)*interval
		if d > 0 {
			d += rand.N(interval) // a random delay, since other nodes may connect at the same time
		}
		if d > g.o.Current().LoginWait {
			return 0, unavailable(errBusy)
		}
		g.next = g.next.Add(interval)
	}
	if g.failures > 0 && g.probe == nil {
		g.probe = newProbe(now)
	}
	return d, nil
}

// noteGreeting lets others connect while a probe logs in. That can take seconds, for example with a
// wrong password.
func (g *dialLimiter) noteGreeting() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.probe != nil && !g.probe.greeted {
		g.probe.greeted = true
		close(g.probe.done)
	}
}

// down reports whether the last attempt failed.
func (g *dialLimiter) down() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failures > 0
}

// attempt reports whether the caller may find out now if the server can be reached. The caller must
// then report the outcome to done.
func (g *dialLimiter) attempt() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	backingOff := g.failures > 0 && now.Before(g.retryAt)
	if g.probe != nil || backingOff {
		return false
	}
	g.probe = newProbe(now)
	return true
}

// done records the outcome of an attempt. A fault of the server begins a back-off; other errors
// say nothing about the server. done returns true if the server has just gone down or come back.
func (g *dialLimiter) done(err error, serversFault bool) (turned bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.probe != nil && !g.probe.greeted {
		close(g.probe.done)
	}
	g.probe = nil
	switch {
	case err == nil:
		turned = g.failures > 0
		g.failures = 0
	case g.failures > 0 && time.Now().Before(g.retryAt):
		// Attempts that began together count as one, or many users would mean the longest back-off.
	case serversFault:
		g.failedAt = time.Now()
		g.retryAt = g.failedAt.Add(g.o.Current().Backoff(g.failures))
		turned = g.failures == 0
		g.failures++
	}
	return turned
}
