package cleanup

import (
	"testing"
	"time"
)

func TestSetback(t *testing.T) {
	const day = 24 * time.Hour
	type step struct {
		at   time.Duration // after noon
		late bool
	}
	for name, steps := range map[string][]step{
		"small step":              {{-maxGap, false}},
		"corrected":               {{-30 * day, true}, {-29 * day, true}, {day, false}},
		"ends after three days":   {{-30 * day, true}, {-28 * day, true}, {-27*day - time.Minute, true}, {-27 * day, false}},
		"catches up":              {{-3 * day, true}, {-2 * day, false}},
		"empty battery":           {{-30 * day, true}, {0, false}, {-30 * day, true}},
		"further back":            {{-30 * day, true}, {-60 * day, true}},
		"jump corrected at once":  {{300 * day, false}, {time.Hour, false}},
		"jump corrected in time":  {{300 * day, false}, {302 * day, false}, {60 * time.Hour, false}},
		"jump corrected late":     {{300 * day, false}, {302 * day, false}, {304 * day, false}, {4 * day, false}, {5 * day, false}},
		"two jumps corrected":     {{300 * day, false}, {600 * day, false}, {time.Hour, false}},
		"jump overcorrected":      {{300 * day, false}, {-30 * day, true}},
		"setback after downtime":  {{60 * day, false}, {62 * day, false}, {64 * day, false}, {34 * day, true}},
		"setback after corrected": {{30 * day, false}, {0, false}, {-30 * day, true}},
	} {
		cleaner := &Cleaner{clock: Clock{}.advance(noon)}
		for i, s := range steps {
			now := noon.Add(s.at)
			before := cleaner.LastSeenAhead(now)
			cleaner.clock = cleaner.clock.advance(now)
			after := cleaner.LastSeenAhead(now)
			if before.IsZero() == s.late || !after.Equal(before) {
				t.Errorf("%s, step %d: %v before maintenance, %v after it: %+v", name, i, before, after, cleaner.clock)
			}
		}
	}
}
