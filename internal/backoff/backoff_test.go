package backoff

import (
	"math"
	"testing"
	"time"
)

func TestDelay(t *testing.T) {
	tests := []struct {
		first, limit time.Duration
		failures     int
		want         time.Duration
	}{
		{time.Second, time.Minute, -1, 0},
		{time.Second, time.Minute, 0, 0},
		{time.Second, time.Minute, 1, time.Second},
		{time.Second, time.Minute, 2, 2 * time.Second},
		{time.Second, time.Minute, 6, 32 * time.Second},
		{time.Second, time.Minute, 7, time.Minute},
		{time.Second, time.Minute, math.MaxInt, time.Minute},
		{time.Second, math.MaxInt64, 40, math.MaxInt64},
		{time.Minute, time.Second, 1, time.Second},
		{0, time.Minute, 100, 0},
		{-time.Second, time.Minute, 3, 0},
	}
	for _, test := range tests {
		got := Delay(test.first, test.limit, test.failures)
		if got != test.want {
			t.Errorf("Delay(%v, %v, %d) = %v, want %v", test.first, test.limit, test.failures, got, test.want)
		}
	}
}
