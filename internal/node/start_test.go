package node

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowStopNamesItsLimit: the other parts are still closed.
func TestSlowStopNamesItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var parts closers
		closed := false
		parts.add(func(context.Context) error {
			closed = true
			return nil
		})
		if err := parts.close(time.Minute); err != nil {
			t.Errorf("a prompt stop fails: %v", err)
		}

		closed = false
		parts.add(func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		})
		err := parts.close(time.Minute)
		if err == nil || !strings.Contains(err.Error(), "server.shutdown_timeout (1m0s)") || !closed {
			t.Errorf("a slow stop: error %v, other part closed: %t", err, closed)
		}
	})
}
