package clustertest

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Log records the events of a run, as text and as a checksum for comparing two runs.
type Log struct {
	verbose bool
	start   time.Time

	mu    sync.Mutex
	lines []string
	sums  map[string]uint64
	over  bool // the run has ended; later events are ignored
}

func newLog(verbose bool) *Log {
	return &Log{verbose: verbose, start: time.Now(), sums: make(map[string]uint64)}
}

// add records a line of text if the log is verbose.
func (l *Log) add(who, format string, args ...any) {
	if !l.verbose {
		return
	}
	text := fmt.Sprintf(format, args...)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, fmt.Sprintf("%12.6f %-4s %s", float64(time.Since(l.start))/float64(time.Millisecond), who, text))
}

// sum adds bytes that were sent on a path, and the current time, to the checksum. The order of the
// bytes on one path matters, but not the order between paths.
func (l *Log) sum(path string, b []byte) {
	at := time.Since(l.start)
	h := fnv.New64a()
	h.Write(b)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		return
	}
	const fnvPrime = 0x100000001b3
	l.sums[path] = (l.sums[path]*fnvPrime ^ h.Sum64()) + uint64(at)
}

// end excludes all later events from the checksum.
func (l *Log) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.over = true
}

// Sum returns the checksum of the run.
func (l *Log) Sum() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := fnv.New64a()
	for _, way := range slices.Sorted(maps.Keys(l.sums)) {
		fmt.Fprintf(h, "%s %x\n", way, l.sums[way])
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// String returns the lines of text.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.lines, "\n")
}
