package serverlog

import (
	"bytes"
	"io"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

const (
	// stallAfter is how long a line waits for the log's reader.
	stallAfter = time.Second
	// pipeRoom is the number of bytes that a writable pipe or socket accepts without blocking, on Linux.
	pipeRoom = 4096
)

// A stallGuard keeps a log that nobody reads from holding up the server or its stop. Write returns when
// its line is written, so a crash loses none, but it waits at most stallAfter for that.
type stallGuard struct {
	w       io.Writer
	fd      int           // of w, if poll can tell whether a write would block; otherwise -1
	writing chan struct{} // has an element during each write
	dropped atomic.Int64  // lines since the last write has begun
	// report is called after a stall, with the number of dropped lines.
	report func(lines int64)
}

func newStallGuard(w io.Writer) *stallGuard {
	g := &stallGuard{w: w, fd: -1, writing: make(chan struct{}, 1)}
	if file, ok := w.(*os.File); ok && !term.IsTerminal(int(file.Fd())) {
		g.fd = int(file.Fd())
	}
	return g
}

// Write writes one line, or drops it.
func (g *stallGuard) Write(line []byte) (int, error) {
	if !g.awaitTurn() {
		g.dropped.Add(1)
		return len(line), nil
	}
	if g.hasRoom(line) {
		return len(line), g.write(line)
	}

	// A blocked write cannot be interrupted, so it gets a goroutine that nobody has to wait for.
	own := bytes.Clone(line)
	written := make(chan error, 1)
	go func() { written <- g.write(own) }()
	select {
	case err := <-written:
		return len(line), err
	case <-time.After(stallAfter):
		return len(line), nil
	}
}

// hasRoom reports whether the line can be written without waiting for the reader.
func (g *stallGuard) hasRoom(line []byte) bool {
	if g.fd < 0 || len(line) > pipeRoom {
		return false
	}
	log := []unix.PollFd{{Fd: int32(g.fd), Events: unix.POLLOUT}}
	ready, err := unix.Poll(log, 0)
	return err == nil && ready > 0
}

// write writes a line, and ends the caller's turn.
func (g *stallGuard) write(line []byte) error {
	_, err := g.w.Write(line)
	dropped := g.dropped.Swap(0)
	<-g.writing
	if dropped > 0 {
		g.report(dropped)
	}
	return err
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
