package drain

import (
	"math"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
)

func TestPace(t *testing.T) {
	for _, c := range []struct {
		nodes, clients int
		left           time.Duration
		perSecond      float64
	}{
		{1, 300, time.Minute, 50},
		{4, 300, time.Minute, 12.5},
		{100, 0, time.Minute, 0.5},
		{4, 60_000, time.Minute, 1000},
		{1, 10, -time.Second, 1e6},
	} {
		got := pace(admin.Drain{Group: 50, Every: time.Second}, c.nodes, c.clients, c.left)
		if rate := float64(got.Group) / got.Every.Seconds(); math.Abs(rate/c.perSecond-1) > 0.01 || got.Group > 1 && got.Every > 100*time.Millisecond {
			t.Errorf("%+v: %d clients every %v", c, got.Group, got.Every)
		}
	}
}
