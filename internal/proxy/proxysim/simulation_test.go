package proxysim

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

var (
	first = flag.Uint64("first", 1, "the first seed")
	trace = flag.Bool("trace", false, "print the steps, and the traffic to the backend")
	seeds = flag.Uint64("seeds", 0, "the number of seeds; default 30, or 100 with STARLING_E2E=1")
)

// chosenSeeds returns the seeds that the flags ask for.
func chosenSeeds() (chosen []uint64) {
	count := *seeds
	switch {
	case count > 0:
	case testing.Short():
		count = 10
	case testhost.Thorough():
		count = 100
	default:
		count = 30
	}
	for i := range count {
		chosen = append(chosen, *first+i)
	}
	return chosen
}

// TestSeeds compares the proxy with direct connections, in random scenarios.
func TestSeeds(t *testing.T) {
	for _, seed := range chosenSeeds() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { simulate(t, newScenario(seed)) })
	}
}

// TestRareSeeds has scenarios that have found faults which the first seeds miss.
func TestRareSeeds(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a hint after a poll that has waited for a slow command": 3120,
		"NOTIFY after a poll that has waited for a slow command": 1933,
		"new mail during commands, after a second SELECT":        6374,
		"an expunge during commands, after a second SELECT":      2720,
		"a publisher that finds a change after its takeover":     6634,
		"an APPEND while two connections are on standby":         1480,
	} {
		t.Run(name, func(t *testing.T) { simulate(t, newScenario(seed)) })
	}
}

// simulate plays a scenario directly and through the proxy, and compares the outcomes.
func simulate(t *testing.T, s *scenario) {
	defer func() {
		if t.Failed() {
			t.Log(s)
		}
	}()
	var direct, proxied outcome
	synctest.Test(t, func(t *testing.T) { direct = play(t, s, false) })
	synctest.Test(t, func(t *testing.T) { proxied = play(t, s, true) })
	compareObservations(t, direct.observations, proxied.observations)
	compareCosts(t, s, direct, proxied)
}

// elapse lets fake time pass.
func elapse(d time.Duration) {
	if d > 0 {
		time.Sleep(d)
	}
}

// after is like elapse, for a select.
func after(d time.Duration) <-chan time.Time { return time.After(d) }
