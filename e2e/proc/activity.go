package proc

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// An Activity is the work of threads, exact to the nanosecond.
type Activity struct {
	CPUTime time.Duration
	WakeUps int64 // voluntary context switches
}

// Threads has the total Activity of each thread that exists at one moment, by its directory in /proc.
type Threads map[string]Activity

// MeasureThreads measures the processes in roots and all their descendants.
func MeasureThreads(roots []int) Threads {
	all := Threads{}
	for pid := range Tree(roots) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
		for _, thread := range threads {
			all[thread] = Activity{
				CPUTime: runTime(thread),
				WakeUps: field(filepath.Join(thread, "status"), "voluntary_ctxt_switches:"),
			}
		}
	}
	return all
}

// runTime returns the CPU time of the thread with this directory in /proc.
func runTime(thread string) time.Duration {
	text, _ := os.ReadFile(filepath.Join(thread, "schedstat"))
	first, _, _ := strings.Cut(string(text), " ")
	nanoseconds, _ := strconv.ParseInt(first, 10, 64)
	return time.Duration(nanoseconds)
}

// Since returns the activity after an earlier moment. Threads that have ended meanwhile do not count, so it
// suits only servers whose working processes stay.
func (t Threads) Since(earlier Threads) Activity {
	var total Activity
	for name, now := range t {
		total.CPUTime += max(now.CPUTime-earlier[name].CPUTime, 0) // it may have ended while it was read
		total.WakeUps += max(now.WakeUps-earlier[name].WakeUps, 0)
	}
	return total
}
