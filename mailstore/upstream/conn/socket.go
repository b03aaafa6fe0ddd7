package conn

import (
	"errors"
	"net"
	"sync"
	"syscall"
	"time"
)

// writeChunk is how many octets must be written within one write timeout.
const writeChunk = 32 << 10

// A socket is a network connection with a timeout for every read and write.
type socket struct {
	net.Conn
	write time.Duration // for writeChunk octets; 0: no timeout
	held  func() error  // see Conn.Fence

	observer    Observer // may be nil
	established bool     // the observer has seen a successful login

	mu   sync.Mutex
	wait time.Duration // read timeout; 0: none
}

// Fence makes the connection call held before each write. If held returns an error, nothing is
// written, and the connection ends with a *NetworkError that wraps the error. held may be nil.
func (c *Conn) Fence(held func() error) { c.socket.held = held }

// setReadTimeout sets the timeout of the Read in progress and of all later ones.
func (s *socket) setReadTimeout(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wait = d
	s.arm()
}

// arm sets the deadline of the next Read. mu is held. arm ignores the error for a closed
// connection, since Read returns the same error.
func (s *socket) arm() {
	var t time.Time
	if s.wait > 0 {
		t = time.Now().Add(s.wait)
	}
	_ = s.SetReadDeadline(t)
}

func (s *socket) Read(p []byte) (int, error) {
	s.mu.Lock()
	s.arm()
	s.mu.Unlock()
	n, err := s.Conn.Read(p)
	switch {
	case !s.established:
	case n > 0:
		s.observer.Received()
	case errors.Is(err, syscall.ETIMEDOUT): // the server has not answered TCP's keep-alive probes
		s.observer.Sent()
	}
	return n, err
}

func (s *socket) Write(p []byte) (int, error) {
	written := 0
	for {
		if s.held != nil {
			if err := s.held(); err != nil {
				return written, err
			}
		}
		if s.write > 0 {
			if err := s.SetWriteDeadline(time.Now().Add(s.write)); err != nil {
				return written, err
			}
		}
		if s.established {
			s.observer.Sent()
		}
		n, err := s.Conn.Write(p[written:min(written+writeChunk, len(p))])
		written += n
		if err != nil || written == len(p) {
			return written, err
		}
	}
}
