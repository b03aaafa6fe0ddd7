package upstream

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/connpool"
)

var errRelocationTimeout = errors.New("no server of the pool has accepted the login in time")

// A relocationTimeout limits a relocation to the time for a login. The wait in the node's own queue does not count:
// after a crash it has thousands of logins.
//
// It interrupts no login. One that hangs must meet its own timeout, since only that counts against the
// server. The relocation then gets a moment to try another server.
type relocationTimeout struct {
	pool  *connpool.Relocation
	limit time.Duration // 0: none
	began time.Time
}

func (m *relocation) newTimeout() *relocationTimeout {
	limit := m.acc.server.o.Dialer.CurrentTimeouts().Login
	return &relocationTimeout{pool: m.pool, limit: limit, began: time.Now()}
}

func (t *relocationTimeout) elapsed() time.Duration { return time.Since(t.began) - t.pool.Queued() }

func (t *relocationTimeout) hasPassed() bool { return t.limit > 0 && t.elapsed() >= t.limit }

// enforce cancels ctx when the time is up. It returns earlier if ctx ends.
func (t *relocationTimeout) enforce(ctx context.Context, cancel context.CancelCauseFunc) {
	if t.limit <= 0 {
		return
	}
	t.sleepUntil(ctx, t.limit)
	if t.pool.LoggingIn() {
		t.awaitLogin(ctx)
		t.sleepUntil(ctx, t.elapsed()+ending.MinTime)
		t.awaitLogin(ctx)
	}
	cancel(errRelocationTimeout)
}

// sleepUntil returns when elapsed has reached a value, or ctx has ended.
func (t *relocationTimeout) sleepUntil(ctx context.Context, elapsed time.Duration) {
	for ctx.Err() == nil && t.elapsed() < elapsed {
		_ = pause.Sleep(ctx, max(elapsed-t.elapsed(), ending.CheckInterval)) // the loop ends with ctx
	}
}

func (t *relocationTimeout) awaitLogin(ctx context.Context) {
	for range pause.Ticks(ctx, ending.CheckInterval) {
		if !t.pool.LoggingIn() {
			return
		}
	}
}
