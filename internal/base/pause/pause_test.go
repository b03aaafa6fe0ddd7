package pause

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		for _, c := range []struct {
			d, until time.Duration
			want     error
		}{{0, 0, nil}, {time.Second, time.Second, nil}, {time.Hour, time.Minute, context.DeadlineExceeded}, {0, time.Minute, context.DeadlineExceeded}} {
			if err := Sleep(ctx, c.d); err != c.want || time.Since(began) != c.until {
				t.Errorf("%v: %v after %v, want %v after %v", c.d, err, time.Since(began), c.want, c.until)
			}
		}
	})
}

func TestAligned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got := Aligned(time.Second); got != time.Second {
			t.Errorf("at a full second: got %v", got)
		}
		time.Sleep(1300 * time.Millisecond)
		if got := Aligned(time.Second); got != 700*time.Millisecond {
			t.Errorf("after 1.3 s: got %v", got)
		}
	})
}
