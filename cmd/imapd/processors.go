package main

import (
	"context"
	"io/fs"
	"os"
	"runtime"
	"runtime/metrics"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/cputime"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
)

// addProcessor lets Go run one goroutine more than the machine has cores, unless the operator has
// set the environment variable GOMAXPROCS, the node has no store, or a container limits its CPU time.
//
// Otherwise, while long searches use all cores, a goroutine that has waited for the disk has to
// wait up to 10 ms more, because Go interrupts a search only then. With one more running goroutine,
// the kernel divides the cores, and it prefers threads that have waited.
//
// Go then does not notice a CPU limit that is set later, until imapd is restarted.
func addProcessor(c *config.Config, cgroups fs.FS) {
	if os.Getenv("GOMAXPROCS") == "" && c.Store.Kind != config.StoreNone && !hasCPULimit(cgroups) {
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1)
	}
}

// cgroupRoot shows a container its own control group.
const cgroupRoot = "/sys/fs/cgroup"

// hasCPULimit reports whether the kernel throttles the process when it has used up its CPU time.
func hasCPULimit(cgroups fs.FS) bool {
	if runtime.GOMAXPROCS(0) < runtime.NumCPU() {
		return true
	}
	// Go chooses at least two processors, so on a small machine only the files show a limit.
	for file, unlimited := range map[string]string{"cpu.max": "max", "cpu/cpu.cfs_quota_us": "-1"} {
		quota, err := fs.ReadFile(cgroups, file)
		if err == nil && !strings.HasPrefix(string(quota), unlimited) {
			return true
		}
	}
	return false
}

// scaleProcessors lets a node without a store use one processor while it has little work, until ctx
// ends. The operator's GOMAXPROCS has priority. Call it after node.Start, which sizes its limits by
// the number of processors.
//
// With an idle processor, Go wakes a second thread whenever a goroutine becomes runnable. A proxy's
// goroutines run so briefly that this thread mostly finds no work.
func scaleProcessors(ctx context.Context, c *config.Config) {
	if os.Getenv("GOMAXPROCS") != "" || c.Store.Kind != config.StoreNone {
		return
	}
	var scaler processorScaler
	samples := []metrics.Sample{{Name: "/sched/latencies:seconds"}, {Name: "/gc/heap/live:bytes"}}
	previous, known := measureLoad(samples)
	for known && pause.Sleep(ctx, pause.Aligned(loadInterval)) == nil {
		current, _ := measureLoad(samples)
		wasSingle := scaler.single
		scaler.observe(current.since(previous))
		previous = current
		switch {
		case scaler.single == wasSingle:
		case scaler.single:
			runtime.GOMAXPROCS(1)
		default:
			runtime.SetDefaultGOMAXPROCS()
		}
	}
	if scaler.single {
		runtime.SetDefaultGOMAXPROCS()
	}
}

const (
	// loadInterval is the longest time for which sudden load meets a single processor.
	loadInterval = 250 * time.Millisecond
	// quietIntervals is the number of intervals with little work after which one processor is enough.
	quietIntervals = 8
	// Above highCPUTime in an interval a node needs all processors. Below lowCPUTime it has little work.
	highCPUTime = loadInterval / 2
	lowCPUTime  = loadInterval / 4
	// On a crowded machine a busy node gets little CPU time, but its goroutines wait. More than
	// toleratedWaits waits of longWait in an interval show that. A garbage collection causes fewer.
	longWait       = 5 * time.Millisecond
	toleratedWaits = 3
	// Adding processors waits for a running garbage collection, which sudden load starts. Above largeHeap
	// bytes that would take too long.
	largeHeap = 48 << 20
)

// A processLoad has totals since the start of the process, or for one interval.
type processLoad struct {
	cpuTime   time.Duration
	longWaits uint64 // of runnable goroutines, as far as the runtime has sampled them
	liveHeap  uint64 // in bytes, at the end
}

func (l processLoad) since(earlier processLoad) processLoad {
	return processLoad{cpuTime: l.cpuTime - earlier.cpuTime, longWaits: l.longWaits - earlier.longWaits, liveHeap: l.liveHeap}
}

// measureLoad returns the totals, and whether this system tells them. It overwrites samples.
func measureLoad(samples []metrics.Sample) (total processLoad, known bool) {
	metrics.Read(samples)
	total.liveHeap = samples[1].Value.Uint64()
	histogram := samples[0].Value.Float64Histogram()
	for i, count := range histogram.Counts {
		if histogram.Buckets[i] >= longWait.Seconds() {
			total.longWaits += count
		}
	}
	total.cpuTime, known = cputime.Used()
	return total, known
}

// A processorScaler chooses between one processor and all. It begins with all, because clients return
// together after a restart.
type processorScaler struct {
	single bool
	quiet  int // intervals in a row with little work
}

// observe takes the load of one interval.
func (s *processorScaler) observe(l processLoad) {
	// Downloads run in few long turns, so that the runtime samples few waits.
	delaysOthers := l.cpuTime > lowCPUTime && l.longWaits > 0
	switch {
	case l.cpuTime > highCPUTime || l.longWaits > toleratedWaits || delaysOthers || l.liveHeap > largeHeap:
		s.single = false
		s.quiet = 0
	case l.cpuTime > lowCPUTime:
		s.quiet = 0
	case s.quiet+1 < quietIntervals:
		s.quiet++
	default:
		s.single = true
	}
}
