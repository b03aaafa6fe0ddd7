package serverlog

import (
	"io"
	"sync/atomic"
	"time"
)

// stallAfter is how long lines wait for a write in progress, before they are dropped.
const stallAfter = time.Second

// A stallGuard keeps a log that nobody reads from stopping the server. Only the goroutine whose write
// hangs waits for the reader. Lines are written by their own goroutines, so a crash loses none.
type stallGuard struct {
	w       io.Writer
	writing chan struct{} // has an element during each write
	dropped atomic.Int64  // lines since the last write has begun
	// report is called after a stall, with the number of dropped lines.
	report func(lines int64)
}

func newStallGuard(w io.Writer) *stallGuard {
	return &stallGuard{w: w, writing: make(chan struct{}, 1)}
}

// Write writes one line, or drops it.
func (g *stallGuard) Write(line []byte) (int, error) {
	if !g.awaitTurn() {
		g.dropped.Add(1)
		return len(line), nil
	}
	n, err := g.w.Write(line)
	dropped := g.dropped.Swap(0)
	<-g.writing
	if dropped > 0 {
		g.report(dropped)
	}
	return n, err
}

// awaitTurn reports whether the caller may write.
func (g *stallGuard) awaitTurn() bool {
	select {
	case g.writing <- struct{}{}:
		return true
	default:
	}
	if g.dropped.Load() > 0 { // the log is known to stall
		return false
	}
	select {
	case g.writing <- struct{}{}:
		return true
	case <-time.After(stallAfter):
		return false
	}
}
