package admission

import (
	"math"
	"runtime/metrics"
	"time"
)

const (
	// usageWindow is the shortest time over which the CPU usage is averaged. It spans the period of a CPU limit.
	usageWindow = 100 * time.Millisecond
	// headroom is the factor by which the estimate exceeds the usage. So it doubles while cores are free.
	headroom = 2
	// minCores is the estimate of an idle process.
	minCores = 2
)

// A coreEstimate tells how many cores the process gets. GOMAXPROCS does not: a container without a CPU limit
// sees all cores of a crowded host.
type coreEstimate struct {
	cpuTime func() (used time.Duration, known bool)
	limit   int

	cores int
	since time.Time     // the beginning of the window
	used  time.Duration // the CPU time then
}

// current returns the estimate, which is at most limit.
func (e *coreEstimate) current() int {
	elapsed := time.Since(e.since)
	if elapsed < usageWindow {
		return e.cores
	}
	used, known := e.cpuTime()
	e.cores = e.limit
	if known {
		usage := float64(used-e.used) / float64(elapsed)
		wanted := int(math.Round(headroom * usage))
		e.cores = min(max(wanted, minCores), e.limit)
	}
	e.since = time.Now()
	e.used = used
	return e.cores
}

// A load describes the runtime at one moment.
type load struct {
	processors int // they follow the CPU limit and the affinity
	running    int // goroutines with a processor, besides the one that measures; they may still wait for a core
	runnable   int // goroutines that wait for a processor
}

func (l load) hasSpareTime(cores int) bool { return l.running <= cores && l.runnable <= cores/4 }

// newLoadReader returns a function for one goroutine at a time.
func newLoadReader() func() load {
	samples := []metrics.Sample{
		{Name: "/sched/gomaxprocs:threads"},
		{Name: "/sched/goroutines/running:goroutines"},
		{Name: "/sched/goroutines/runnable:goroutines"},
	}
	return func() load {
		metrics.Read(samples)
		return load{
			processors: int(samples[0].Value.Uint64()),
			running:    int(samples[1].Value.Uint64()) - 1,
			runnable:   int(samples[2].Value.Uint64()),
		}
	}
}
