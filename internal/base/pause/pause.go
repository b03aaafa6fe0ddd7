// Package pause waits for a time, or until a context ends.
package pause

import (
	"context"
	"iter"
	"time"
)

// Sleep waits for the duration d. It returns the error of ctx if ctx has ended, or ends meanwhile.
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// Aligned returns the time until the clock shows the next multiple of d. Frequent polls sleep for this
// time, so that they wake an idle process together.
func Aligned(d time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(d).Add(d).Sub(now)
}

// Ticks yields at once, and then at intervals of d, until ctx ends.
func Ticks(ctx context.Context, d time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		tick := time.NewTicker(d)
		defer tick.Stop()
		for now := time.Now(); yield(now); {
			select {
			case now = <-tick.C:
			case <-ctx.Done():
				return
			}
		}
	}
}

// Wake ends the wait of the goroutine that receives from c, now or at its next receive. It never
// blocks. c needs room for one value.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
