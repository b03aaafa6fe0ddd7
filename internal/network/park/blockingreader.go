package park

import (
	"io"
	"os"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// readSize is the size of the read buffer. It is small because a waiting connection keeps it.
const readSize = 1 << 10

// A blockingReader waits for input on a connection that cannot be polled: it blocks in Read.
//
// It reads only on demand. A goroutine runs while Read or Park waits for input, and ends when the
// connection's Read returns. Meanwhile the owner may give up waiting, be woken for other reasons,
// write, and park again, as often as it likes. So there is only one reader, and it never sees a
// timeout. When input has arrived and the owner has read all of it, no goroutine reads: then the
// owner may add another layer to the connection.
type blockingReader struct {
	spot     *Spot
	r        io.Reader
	deadline time.Time     // for Read; belongs to the owner
	came     chan struct{} // capacity 1; signals that input may have arrived

	mu      sync.Mutex
	reading bool   // a goroutine is in r.Read and owns buf
	number  uint32 // the Park to end when input arrives
	bytes   []byte // unread input, part of buf
	err     error  // permanent error, returned after the unread input
	buf     [readSize]byte
}

func newBlockingReader(s *Spot, r io.Reader) *blockingReader {
	return &blockingReader{spot: s, r: r, came: make(chan struct{}, 1)}
}

// Read waits for input until the deadline.
func (a *blockingReader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	var timeout <-chan time.Time
	for {
		if n, err := a.take(p); n > 0 || err != nil {
			return n, err
		}
		if timeout == nil && !a.deadline.IsZero() {
			left := time.Until(a.deadline)
			if left <= 0 {
				return 0, os.ErrDeadlineExceeded
			}
			t := time.NewTimer(left)
			defer t.Stop()
			timeout = t.C
		}
		select {
		case <-a.came:
		case <-timeout:
			// Return input that arrived at the last moment: after a timeout, the owner assumes that
			// there is no input.
			if n, err := a.take(p); n > 0 || err != nil {
				return n, err
			}
			return 0, os.ErrDeadlineExceeded
		}
	}
}

// take returns unread input. If there is none, it starts the reader.
func (a *blockingReader) take(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.bytes) > 0 {
		n := copy(p, a.bytes)
		a.bytes = a.bytes[n:]
		return n, nil
	}
	if a.err == nil {
		a.start()
	}
	return 0, a.err
}

// arm requests that the next input ends the Park with this number.
func (a *blockingReader) arm(number uint32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.bytes) > 0 || a.err != nil {
		a.spot.fire(number, Readable)
		return
	}
	a.number = number
	a.start()
}

// start starts the reader unless it is running. a.mu is held.
func (a *blockingReader) start() {
	if !a.reading {
		a.reading = true
		go a.fill()
	}
}

func (a *blockingReader) fill() {
	var n int
	var err error
	for n == 0 && err == nil {
		n, err = a.r.Read(a.buf[:])
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reading, a.bytes, a.err = false, a.buf[:n], err
	a.spot.fire(a.number, Readable)
	pause.Wake(a.came)
}

func (a *blockingReader) buffered() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.bytes)
}

// quiet reports whether there is no unread input and no reader.
func (a *blockingReader) quiet() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.reading && len(a.bytes) == 0 && a.err == nil
}
