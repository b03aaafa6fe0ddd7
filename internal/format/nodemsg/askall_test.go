package nodemsg

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestAskAll: the slowest node alone decides the time, and the results keep the order of the nodes.
func TestAskAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delays := []time.Duration{3 * time.Second, time.Second, 2 * time.Second}
		began := time.Now()
		got := AskAll(delays, func(delay time.Duration) time.Duration {
			time.Sleep(delay)
			return time.Since(began)
		})
		if !slices.Equal(got, delays) {
			t.Errorf("the nodes answered after %v, want %v", got, delays)
		}
	})
}
