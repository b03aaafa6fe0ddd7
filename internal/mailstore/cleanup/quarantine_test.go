package cleanup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/blob"
)

// TestEndOfQuarantine checks that a quarantine ends after its full time, and not through a jump of
// the clock, whether or not maintenance has noticed the jump.
func TestEndOfQuarantine(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		served  time.Duration // in quarantine at the last maintenance
		gap     time.Duration // from then until now
		noticed bool          // maintenance has seen the present time
		over    bool
	}{
		"just begun":                  {},
		"a moment left":               {served: QuarantineTime - 1},
		"served":                      {served: QuarantineTime, over: true},
		"served by the longest gap":   {served: QuarantineTime - maxGap, gap: maxGap, noticed: true, over: true},
		"served by an unnoticed gap":  {served: QuarantineTime - maxGap, gap: maxGap, over: true},
		"shortest jump":               {served: QuarantineTime - maxGap, gap: maxGap + 1, noticed: true},
		"shortest jump, not noticed":  {served: QuarantineTime - maxGap, gap: maxGap + 1},
		"jump of a year":              {gap: year, noticed: true},
		"jump of a year, not noticed": {gap: year},
		"served before a jump":        {served: QuarantineTime, gap: year, noticed: true, over: true},
		"clock set back":              {served: time.Hour, gap: -year, noticed: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				now := time.Now().UTC()
				maintained := now.Add(-c.gap)
				since := maintained.Add(-c.served)
				clock := Clock{Seen: maintained}
				if c.noticed {
					clock = clock.advance(now)
				}
				cleaner := New(nil, &memoryRecord{}, zerolog.Nop())
				cleaner.setClock(clock)
				orphan := blob.Info{ID: blob.ID{1}}
				r := Record{Quarantine: map[string]time.Time{orphan.ID.String(): since}}

				over := cleaner.update(&r, []blob.Info{orphan})
				if (len(over) > 0) != c.over {
					t.Errorf("got %v, want over: %v", over, c.over)
				}
				if got := r.Quarantine[orphan.ID.String()]; !got.Equal(since) {
					t.Errorf("the quarantine begins at %v, want %v", got, since)
				}
			})
		})
	}
}
