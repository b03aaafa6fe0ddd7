// Package nonblock reads and writes a socket without waiting, also below TLS. So one goroutine can
// serve many connections, and a slow one delays no other.
package nonblock

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// flushChunk is the number of bytes that the peer must accept within one timeout of Flush.
	flushChunk = 32 << 10
	// A peer can make TLS read and answer key updates for ever, within one Read. So the reads after
	// one ExpectInput end at maxTurn bytes, and the backlog at maxBacklog bytes.
	maxTurn    = 128 << 10
	maxBacklog = 1 << 20
)

// errBacklog is the error of a Write beyond maxBacklog.
var errBacklog = errors.New("too much output waits for the peer")

// A Socket is a connection whose Read and Write return at once.
//
// Write accepts all bytes, since TLS cannot repeat a write. It keeps those for which the system has
// no room, up to 1 MiB. So the caller must check Backlogged after each Write, and then Flush before the
// next one.
type Socket struct {
	net.Conn
	raw syscall.RawConn

	// These belong to the goroutine that reads.
	readsWait bool
	drained   bool  // the last read has left no input in the socket
	turn      int32 // bytes read since ExpectInput

	backlogged atomic.Bool
	mu         sync.Mutex // TLS also writes during Read and Close
	backlog    []byte     // guarded by mu; Flush has taken the bytes before it
}

var _ syscall.Conn = (*Socket)(nil)

// New returns a Socket for c, and removes the deadlines of c. It returns nil if c is no socket, or if
// the system is not Linux.
func New(c net.Conn) *Socket {
	socket, ok := c.(syscall.Conn)
	if !ok || !supported {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil
	}
	_ = c.SetDeadline(time.Time{}) // if c is closed, reads and writes fail too
	return &Socket{Conn: c, raw: raw}
}

// SyscallConn implements syscall.Conn.
func (s *Socket) SyscallConn() (syscall.RawConn, error) { return s.raw, nil }

// LetReadsWait makes Read wait for input, for a caller that cannot poll the socket.
func (s *Socket) LetReadsWait() { s.readsWait = true }

// ExpectInput lets the next Read ask the system. Call it when a poller has reported input. It does
// nothing for a nil Socket.
func (s *Socket) ExpectInput() {
	if s != nil && !s.readsWait {
		s.drained = false
		s.turn = 0
	}
}

// Read returns os.ErrDeadlineExceeded if there is no input, which TLS survives. After a read that did
// not fill its buffer, it assumes this until ExpectInput, and saves a system call. It also does
// so after 128 KiB, so that others get their turn: a poller then reports the rest.
func (s *Socket) Read(p []byte) (int, error) {
	switch {
	case s.readsWait || len(p) == 0:
		return s.Conn.Read(p)
	case s.drained || s.turn >= maxTurn:
		return 0, os.ErrDeadlineExceeded
	}
	n, err := read(s.raw, p)
	s.drained = n < len(p)
	s.turn += int32(n)
	switch {
	case err == syscall.EAGAIN:
		return 0, os.ErrDeadlineExceeded
	case err != nil:
		return 0, &net.OpError{Op: "read", Net: "tcp", Addr: s.RemoteAddr(), Err: err}
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

// Write sends p, or keeps it for Flush.
func (s *Socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rest := p
	if !s.backlogged.Load() && len(p) > 0 {
		n, err := write(s.raw, p)
		if err != nil && err != syscall.EAGAIN {
			return 0, &net.OpError{Op: "write", Net: "tcp", Addr: s.RemoteAddr(), Err: err}
		}
		rest = p[n:]
	}
	if len(s.backlog)+len(rest) > maxBacklog {
		return len(p) - len(rest), errBacklog
	}
	if len(rest) > 0 {
		s.backlog = append(s.backlog, rest...)
		s.backlogged.Store(true)
	}
	return len(p), nil
}

// Backlogged reports whether bytes wait for Flush. It is false for a nil Socket.
func (s *Socket) Backlogged() bool { return s != nil && s.backlogged.Load() }

// Broken reports whether the connection has failed, for a caller that does not read. A peer that has
// only closed its sending side is not broken, and neither is a nil Socket.
func (s *Socket) Broken() bool { return s != nil && broken(s.Conn) }

// Flush waits until the system has taken all bytes. The peer must accept 32 KiB within each timeout;
// 0 means no limit. One goroutine at a time may call it. An error closes the connection, since
// bytes are lost.
func (s *Socket) Flush(timeout time.Duration) error {
	return s.flushBy(func(chunk []byte) error {
		_, err := WriteSlowly(s.Conn, chunk, timeout)
		return err
	})
}

// FlushWhile is like Flush, but has no time limit. After each interval in which the peer is slow, it
// continues only if wanted returns true.
func (s *Socket) FlushWhile(interval time.Duration, wanted func() bool) error {
	return s.flushBy(func(chunk []byte) error {
		for {
			if err := s.SetWriteDeadline(time.Now().Add(interval)); err != nil {
				return err
			}
			n, err := s.Conn.Write(chunk)
			chunk = chunk[n:]
			if !errors.Is(err, os.ErrDeadlineExceeded) || !wanted() {
				return err
			}
		}
	})
}

func (s *Socket) flushBy(write func(chunk []byte) error) error {
	err := s.writeBacklog(write)
	if err != nil {
		s.Close()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.backlog = nil
		s.backlogged.Store(false)
	}
	return err
}

func (s *Socket) writeBacklog(write func(chunk []byte) error) error {
	for {
		chunk := s.nextChunk()
		if len(chunk) == 0 {
			return s.SetWriteDeadline(time.Time{})
		}
		if err := write(chunk); err != nil {
			return err
		}
	}
}

// nextChunk takes bytes from the backlog. If there are none, Write may use the socket again.
func (s *Socket) nextChunk() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	chunk := s.backlog[:min(len(s.backlog), flushChunk)]
	s.backlog = s.backlog[len(chunk):]
	if len(chunk) == 0 {
		s.backlog = nil
		s.backlogged.Store(false)
	}
	return chunk
}
