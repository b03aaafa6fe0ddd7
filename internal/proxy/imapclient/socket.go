package imapclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/network/rawio"
	"github.com/starling-mail/starling/internal/proxy/clientcommand"
)

// writeChunk is how many octets must be written within one write timeout.
const writeChunk = 32 << 10

// A socket is a network connection with a timeout for every read and write.
type socket struct {
	net.Conn
	timeouts func() Timeouts
	held     func() error // see Conn.Fence

	observer    Observer // may be nil
	established bool     // the observer has seen a successful login
	loggingOut  bool     // the last command is LOGOUT; see Observer.Sent

	mu      sync.Mutex
	awaited awaited
	command *clientcommand.Command // that waits for the operation in progress; may be nil
	user    *Conn                  // that runs it
}

// awaited is the kind of data that a socket waits for, which decides the timeout of its reads.
type awaited uint8

const (
	awaitResponse awaited = iota
	awaitLogin
	awaitNews     // in IDLE, without a timeout
	awaitArrived  // data that the system has reported
	awaitBuffered // only data that TLS has read already
)

// arrivalWait limits a read of reported data, which may be only a part of a TLS record, or a record
// without content.
const arrivalWait = 20 * time.Millisecond

// Fence makes the connection call held before each write. If held returns an error, nothing is
// written, and the connection ends with a *NetworkError that wraps the error. held may be nil.
func (c *Conn) Fence(held func() error) { c.socket.held = held }

// await sets the timeout of the Read in progress and of all later ones.
func (s *socket) await(data awaited) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaited = data
	s.arm()
}

// awaitNext is await while no Read is in progress. It starts no timer.
func (s *socket) awaitNext(data awaited) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaited = data
}

// arm sets the deadline of the next Read. mu is held. arm ignores the error for a closed
// connection, since Read returns the same error.
func (s *socket) arm() {
	var wait time.Duration
	switch s.awaited {
	case awaitResponse:
		wait = s.timeouts().Response
	case awaitLogin:
		wait = s.timeouts().Login
	case awaitArrived:
		wait = arrivalWait
	case awaitBuffered:
		_ = s.SetReadDeadline(time.Unix(1, 0))
		return
	}
	var t time.Time
	if wait > 0 {
		t = time.Now().Add(wait)
	}
	_ = s.SetReadDeadline(t)
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.readInTime(p)
	switch {
	case !s.established:
	case n > 0:
		s.observer.Received()
	case errors.Is(err, syscall.ETIMEDOUT): // the server has not answered TCP's keep-alive probes
		s.observer.Sent()
	}
	return n, err
}

// serve names the command for which the following reads wait, which may be nil.
func (s *socket) serve(command *clientcommand.Command, user *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.command = command
	s.user = user
}

// readInTime reads within the timeout for the awaited data.
func (s *socket) readInTime(p []byte) (int, error) {
	s.mu.Lock()
	if s.command != nil && s.awaited == awaitResponse {
		s.mu.Unlock()
		return s.readForCommand(p)
	}
	s.arm()
	s.mu.Unlock()
	return rawio.Read(s.Conn, p)
}

// abandonCheck is the interval at which a silent command finds out whether its client has gone.
const abandonCheck = 5 * time.Second

var errAbandoned = fmt.Errorf("the client has left: %w", context.Canceled)

// readForCommand reads within Timeouts.Command, as long as the client waits.
func (s *socket) readForCommand(p []byte) (int, error) {
	timeouts := s.timeouts()
	overdue := cmp.Or(timeouts.Response, math.MaxInt64)
	limit := max(timeouts.Command, overdue)
	for waited := time.Duration(0); ; {
		wait := min(abandonCheck, limit-waited)
		_ = s.SetReadDeadline(time.Now().Add(wait)) // see arm
		n, err := rawio.Read(s.Conn, p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		waited += wait
		switch {
		case waited >= limit:
			s.command.TimeOut(err)
			return 0, err
		case s.command.Abandoned():
			return 0, errAbandoned
		case waited >= overdue:
			s.user.observeOverdue(err)
			overdue += timeouts.Response
		}
	}
}

func (s *socket) Write(p []byte) (int, error) {
	written := 0
	for {
		if s.held != nil {
			if err := s.held(); err != nil {
				return written, err
			}
		}
		if s.established && !s.loggingOut {
			s.observer.Sent()
		}
		n, err := s.writeInTime(p[written:min(written+writeChunk, len(p))])
		written += n
		if err != nil || written == len(p) {
			return written, err
		}
	}
}

// writeInTime writes a chunk within the write timeout. Most chunks need no timer.
func (s *socket) writeInTime(chunk []byte) (int, error) {
	written, err := rawio.TryWrite(s.Conn, chunk)
	if err != nil || written == len(chunk) {
		return written, err
	}
	if timeout := s.timeouts().Write; timeout > 0 {
		if err := s.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
			return written, err
		}
	}
	n, err := s.Conn.Write(chunk[written:])
	return written + n, err
}
