package status

import (
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// holdFor is how long a problem that has come back stays after it was last seen.
const holdFor = time.Minute

// A flapGuard has the recent problems of stages, by subject. A fault near a threshold comes and goes.
// Each gap would look healthy, and restart the delay of the alert.
type flapGuard map[string]flap

type flap struct {
	Problem
	seen     time.Time
	absent   bool // at the latest update
	returned bool // after an absence
}

// hold adds the problems of stages that have come back before, and are now absent.
func (g *flapGuard) hold(problems []Problem, now time.Time) []Problem {
	if *g == nil {
		*g = make(flapGuard)
	}
	flaps := *g
	maps.DeleteFunc(flaps, func(_ string, f flap) bool { return now.Sub(f.seen) >= clientstage.Window })

	present := make(map[string]bool)
	for _, p := range problems {
		if p.Isolated || !slices.Contains([]Kind{StageDown, StageFailing, StageSlow}, p.Kind) {
			continue
		}
		present[p.Subject] = true
		earlier := flaps[p.Subject]
		flaps[p.Subject] = flap{Problem: p, seen: now, returned: earlier.returned || earlier.absent}
	}
	for subject, f := range flaps {
		if present[subject] {
			continue
		}
		f.absent = true
		flaps[subject] = f
		isListed := func(p Problem) bool { return p.Kind == f.Kind && p.Subject == subject }
		if f.returned && now.Sub(f.seen) < holdFor && !slices.ContainsFunc(problems, isListed) {
			problems = append(problems, f.Problem)
		}
	}
	return problems
}
