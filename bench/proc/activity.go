package proc

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// An Activity has the totals of the threads that exist at one moment. It is exact to the nanosecond,
// but suits only servers whose processes stay.
type Activity struct {
	CPUTime time.Duration
	WakeUps int64 // voluntary context switches
}

// MeasureActivity measures the processes in roots and all their descendants.
func MeasureActivity(roots []int) Activity {
	var total Activity
	for pid := range Tree(roots) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
		for _, thread := range threads {
			total.CPUTime += runTime(thread)
			total.WakeUps += field(filepath.Join(thread, "status"), "voluntary_ctxt_switches:")
		}
	}
	return total
}

// runTime returns the CPU time of the thread with this folder in /proc.
func runTime(thread string) time.Duration {
	text, _ := os.ReadFile(filepath.Join(thread, "schedstat"))
	first, _, _ := strings.Cut(string(text), " ")
	nanoseconds, _ := strconv.ParseInt(first, 10, 64)
	return time.Duration(nanoseconds)
}

// Since returns the activity after an earlier moment.
func (a Activity) Since(earlier Activity) Activity {
	return Activity{CPUTime: a.CPUTime - earlier.CPUTime, WakeUps: a.WakeUps - earlier.WakeUps}
}
