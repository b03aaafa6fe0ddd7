package monitor

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestToleratedHang: once an outage is tolerated, nobody waits for the store, until that verdict changes.
func TestToleratedHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 2 * time.Second
		var tolerated atomic.Bool
		tolerated.Store(true)
		p := newProbe(func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}, timeout, time.Second)
		p.tolerates = func(context.Context) bool {
			time.Sleep(timeout)
			return tolerated.Load()
		}
		defer p.close(t.Context())

		if err := p.ask(t.Context()); err != errSilent {
			t.Errorf("before the verdict: %v", err)
		}
		synctest.Sleep(timeout)
		for interval := range 60 { // load balancers ask at any interval
			began := time.Now()
			if err := p.ask(t.Context()); !errors.Is(err, errTolerated) || time.Since(began) > toleratedWait {
				t.Fatalf("got %v after %v", err, time.Since(began))
			}
			synctest.Sleep(time.Duration(interval) * time.Second)
		}
		tolerated.Store(false)
		for range 6 {
			p.ask(t.Context())
			synctest.Sleep(time.Second)
		}
		if err := p.ask(t.Context()); err == nil || errors.Is(err, errTolerated) {
			t.Errorf("after another verdict: %v", err)
		}
	})
}

func TestRecoveryEndsTolerance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure := errors.New("refused")
		p := newProbe(func(context.Context) error { return failure }, 2*time.Second, time.Second)
		p.tolerates = func(context.Context) bool { return true }
		defer p.close(t.Context())
		if err := p.ask(t.Context()); !errors.Is(err, errTolerated) {
			t.Fatalf("in the outage: %v", err)
		}
		failure = nil
		synctest.Sleep(time.Second)
		if err := p.ask(t.Context()); err != nil {
			t.Errorf("after the outage: %v", err)
		}
	})
}
