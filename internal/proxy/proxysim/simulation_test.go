package proxysim

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

var (
	first = flag.Uint64("first", 1, "the first seed")
	trace = flag.Bool("trace", false, "print the steps, and the traffic to the backend")
	seeds = flag.Uint64("seeds", 100, "the number of seeds")
)

// TestSeeds compares the proxy with direct connections.
func TestSeeds(t *testing.T) {
	count := *seeds
	if testing.Short() {
		count /= 10
	}
	for seed := *first; seed < *first+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newScenario(seed)
			var direct, proxied outcome
			synctest.Test(t, func(t *testing.T) { direct = play(t, s, false) })
			synctest.Test(t, func(t *testing.T) { proxied = play(t, s, true) })
			compareObservations(t, direct.observations, proxied.observations)
			compareCosts(t, s, direct, proxied)
			if t.Failed() {
				t.Log(s)
			}
		})
	}
}

func compareObservations(t *testing.T, direct, proxied []observation) {
	if len(direct) != len(proxied) {
		t.Fatalf("%d observations, directly %d", len(proxied), len(direct))
	}
	for i, got := range proxied {
		want := direct[i]
		switch {
		case want.result == "no answer" || want.result == "false":
			t.Errorf("the scenario fails without the proxy: %d, %s", i, want.what)
		case got.result != want.result:
			t.Errorf("another result: %d, %s: %q, directly %q", i, got.what, got.result, want.result)
			return // all later ones may differ
		case got.took > want.took+got.allowance:
			t.Errorf("too late: %d, %s: after %v, directly %v", i, got.what, got.took, want.took)
		}
	}
}

func compareCosts(t *testing.T, s *scenario, direct, proxied outcome) {
	if proxied.failedLogins > direct.failedLogins+proxied.excusedFailures {
		t.Errorf("failed logins: %d, of which %d are excused", proxied.failedLogins, proxied.excusedFailures)
	}
	if proxied.excess > 0 {
		t.Errorf("more connections than clients: %d", proxied.excess)
	}
	sharesNothing := len(s.sessions()) == len(s.clients)
	if sharesNothing && proxied.logins > direct.logins+proxied.excusedLogins {
		t.Errorf("more logins: %d, directly %d", proxied.logins, direct.logins)
	}
}

// elapse lets fake time pass.
func elapse(d time.Duration) {
	if d > 0 {
		time.Sleep(d)
	}
}

// after is like elapse, for a select.
func after(d time.Duration) <-chan time.Time { return time.After(d) }
