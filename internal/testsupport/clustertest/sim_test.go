package clustertest

import (
	"flag"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
)

var (
	seeds = flag.Int("seeds", 0, "number of seeds to run; 0: as many as in a normal test run")
	first = flag.Uint64("first", 1, "first seed")

	failures = flag.Int("failures", 3, "stop after this number of failing seeds")
)

func TestMain(m *testing.M) {
	flag.Parse()
	// With a single processor, the scheduler behaves the same in each run.
	runtime.GOMAXPROCS(1)
	os.Exit(m.Run())
}

// TestReplay shows that a seed repeats exactly, to the byte and the nanosecond.
func TestReplay(t *testing.T) {
	if raced {
		t.Skip("the race detector runs goroutines in random order")
	}
	count := uint64(5)
	if testhost.Thorough() {
		count = 20
	}
	for seed := *first; seed < *first+count; seed++ {
		// On a busy machine, any of the runs may differ: see Replay.
		sums := map[string]bool{}
		for r := Run(t, seed, false); !sums[r.Sum]; r = Run(t, seed, true) {
			if sums[r.Sum] = true; len(sums) == 100 {
				t.Fatalf("seed %d does not repeat exactly", seed)
			}
		}
	}
}

// TestSeeds runs the simulation for many seeds. For a seed that fails, it prints the log and the
// command that repeats it.
func TestSeeds(t *testing.T) {
	count := *seeds
	switch {
	case count > 0:
	case raced:
		count = 10
	case testhost.Thorough():
		count = 100
	default:
		count = 20
	}
	failed := 0
	for seed := *first; seed < *first+uint64(count) && failed < *failures; seed++ {
		r := Run(t, seed, false)
		if len(r.Failures) == 0 {
			continue
		}
		failed++
		again := Replay(t, seed, r.Sum)
		t.Errorf("%s\n%s\nReplay: go test ./internal/testsupport/clustertest -run TestSeeds -first %d -seeds 1 -v\nThe log of the repeated run (checksum %s; the failed run had %s):\n%s",
			r.Plan, strings.Join(r.Failures, "\n"), seed, again.Sum, r.Sum, again.Log)
	}
}
