package park

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A Reason is the cause of a wake-up.
type Reason uint8

const (
	Readable Reason = iota + 1 // the client sent data or hung up; Read returns which
	Woken                      // Wake was called
	Expired                    // the deadline given to Park has passed
)

func (r Reason) String() string {
	switch r {
	case Readable:
		return "readable"
	case Woken:
		return "woken"
	case Expired:
		return "expired"
	}
	return "unknown"
}

// ErrBusy is returned by Switch if input of the old stream is unread, or if a goroutine still waits
// for such input.
var ErrBusy = errors.New("park: the old stream has unread input, or a goroutine waits for its input")

// A Spot is a connection that can be parked. Any goroutine may call Wake and Close at any time.
// Only the owner may call the other methods.
type Spot struct {
	// state has the number of the latest Park in its upper half, and the bits declared below in its
	// lower half. Only the goroutine that clears the parked bit starts the new owner. With the
	// number, a Spot recognises late events, which belong to an earlier Park.
	state atomic.Uint64

	lot  *Lot
	wake func(Reason)

	// mu serialises the changes that Park, Switch and Close make to the Lot's poller and to its
	// wheel of deadlines. It also guards conn and reader against Close. Wake does not lock it.
	mu     sync.Mutex
	conn   net.Conn
	socket syscall.Conn    // below conn when it was attached, or nil; conn may hide it later
	reader *blockingReader // nil if the poller watches the socket
	slot   uint32          // index in the poller's table

	// mu guards these too. watched means that the poller reports input without being armed again.
	prompt  bool // see SetPrompt
	watched bool

	timer timer
}

const (
	parked uint64 = 1 << iota
	pending
	closed
	listening // parked, prompt, and waiting for input

	parkShift = 32
)

// attach prepares the Spot to wait for input on c.
func (s *Spot) attach(c net.Conn) {
	s.conn = c
	s.socket = socketOf(c)
	s.watched = false
	if s.lot.poller.add(s) != nil {
		s.reader = newBlockingReader(s, c)
	}
}

// Polled reports whether the Lot watches the socket. Only then may the owner read from the connection
// itself after a Park, and not from the Spot.
func (s *Spot) Polled() bool { return s.reader == nil }

// Read reads the client's data, like net.Conn.Read.
func (s *Spot) Read(p []byte) (int, error) {
	if s.reader != nil {
		return s.reader.Read(p)
	}
	return s.conn.Read(p)
}

// SetReadDeadline sets the deadline of later Reads. After the deadline, Reads fail with
// os.ErrDeadlineExceeded. The zero time means no deadline.
func (s *Spot) SetReadDeadline(t time.Time) error {
	if s.reader != nil {
		s.reader.deadline = t
		return nil
	}
	return s.conn.SetReadDeadline(t)
}

// Buffered returns the number of bytes that were read from the connection but not yet returned by
// Read. A caller that continues to read from the connection itself would miss them, for example for
// a TLS handshake in the middle of a stream.
func (s *Spot) Buffered() int {
	if s.reader != nil {
		return s.reader.buffered()
	}
	return 0
}

// Switch replaces the connection by c, a new layer over it (COMPRESS). Switch is not necessary if
// the Spot's net.Conn adds the layer inside itself and its method NetConn still returns the same
// socket, as is possible with STARTTLS. Switch fails and changes nothing if input of the old stream
// has been read ahead or if a goroutine is blocked in Read.
func (s *Spot) Switch(c net.Conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.Load()&closed != 0 {
		return net.ErrClosed
	}
	if s.reader != nil {
		if !s.reader.quiet() {
			return ErrBusy
		}
		s.reader = nil
	} else {
		s.lot.poller.remove(s)
	}
	s.attach(c)
	return nil
}

// SetWake replaces the function wake that was given to Lot.Spot.
func (s *Spot) SetWake(wake func(Reason)) { s.wake = wake }

// SetPrompt lets the poller call wake on its own goroutine when input arrives, which saves the switch
// to another one. wake must then never wait, since it would delay all other connections. It may be
// called although there is no input.
func (s *Spot) SetPrompt(prompt bool) {
	s.mu.Lock() // the previous owner may still be in Park
	defer s.mu.Unlock()
	s.prompt = prompt
}

// Park gives up the ownership of the connection. The function wake that was given to Lot.Spot is
// called once, on a goroutine of its own, perhaps before Park returns: the caller must not touch the
// connection afterwards. If Wake was called since the last wake-up, and Pending has not reported
// this call, wake is called immediately. A zero deadline means none.
//
// On a closed Spot, Park only returns false: the caller remains the owner. If the connection or the
// Lot is closed, the Spot cannot be watched any more. Then wake is called immediately, with the
// reason Readable.
func (s *Spot) Park(deadline time.Time) bool { return s.park(deadline, true) }

// Pause is like Park, but neither input nor a hang-up wakes the connection.
func (s *Spot) Pause(deadline time.Time) bool { return s.park(deadline, false) }

func (s *Spot) park(deadline time.Time, wantsInput bool) bool {
	s.mu.Lock() // a late Park must not undo the next owner's Park
	defer s.mu.Unlock()
	number := s.lot.parks.Add(1)
	bits := parked
	if wantsInput && s.prompt && s.reader == nil {
		bits |= listening
	}
	for {
		old := s.state.Load()
		if old&closed != 0 {
			return false
		}
		if old&pending != 0 {
			if s.state.CompareAndSwap(old, old&^pending) {
				s.start(Woken)
				return true
			}
			continue
		}
		// Set the parked bit before arming: the event may come before arm returns.
		if s.state.CompareAndSwap(old, uint64(number)<<parkShift|bits) {
			break
		}
	}
	switch {
	case !wantsInput:
	case s.reader != nil:
		s.reader.arm(number)
	case s.arm(number) != nil:
		s.fire(number, Readable)
	}
	if !s.lot.wheel.set(s, number, deadline) {
		s.fire(number, Expired)
	}
	return true
}

// arm lets the poller end the Park with this number. A prompt Spot is usually parked again before the
// poller looks for events, so its socket stays armed. mu is held.
func (s *Spot) arm(number uint32) error {
	if !s.prompt {
		s.watched = false
		return s.lot.poller.arm(s, number)
	}
	if s.watched {
		return nil
	}
	err := s.lot.poller.watch(s)
	s.watched = err == nil
	return err
}

// takeInput is called by the poller for the input of a watched socket. It reports whether the caller
// must see to the call of wake. Otherwise it ends the reports, which would repeat until the input is read.
func (s *Spot) takeInput() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.state.Load()
	if state&listening != 0 && s.unpark(uint32(state>>parkShift)) {
		return true
	}
	if s.watched && state&closed == 0 {
		s.watched = false
		s.lot.poller.disarm(s)
	}
	return false
}

// start calls wake on another goroutine. A Spot without a socket gets a new goroutine each time, so
// that none is left at the end of a testing/synctest bubble.
func (s *Spot) start(why Reason) {
	if s.reader != nil {
		go s.wake(why)
		return
	}
	s.lot.workers.start(wakeUp{s, why})
}

// fire ends the Park with this number, unless it has ended already.
func (s *Spot) fire(number uint32, why Reason) {
	if s.unpark(number) {
		s.start(why)
	}
}

// unpark reports whether the caller has ended the Park with this number. It must then see to the call
// of wake.
func (s *Spot) unpark(number uint32) bool {
	old := s.state.Load()
	return old&^listening == uint64(number)<<parkShift|parked && s.state.CompareAndSwap(old, old&^(parked|listening))
}

// Wake wakes a parked connection. If the connection is not parked, the next Pending reports the
// call, or the next Park ends immediately. Repeated calls count once. Wake never blocks and never
// calls wake on the caller's goroutine.
func (s *Spot) Wake() {
	for {
		old := s.state.Load()
		switch {
		case old&(closed|pending) != 0:
			return
		case old&parked != 0:
			if s.state.CompareAndSwap(old, old&^(parked|listening)) {
				s.start(Woken)
				return
			}
		default:
			if s.state.CompareAndSwap(old, old|pending) {
				return
			}
		}
	}
}

// Pending reports whether Wake was called since the last wake-up, and clears this state.
func (s *Spot) Pending() bool { return s.state.And(^pending)&pending != 0 }

// Close ends the use of the Spot. No later event calls wake, but a wake-up in progress continues.
// Close reports whether the connection was parked: then the caller is now its owner. Otherwise the
// current owner learns of Close from Park at the latest.
//
// Close the Spot before its connection: closing a parked socket wakes no goroutine. A goroutine
// that is blocked in Read ends when the connection is closed.
func (s *Spot) Close() (wasParked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.state.Swap(closed)
	if old&closed != 0 {
		return false
	}
	s.lot.wheel.drop(s)
	if s.reader == nil {
		s.lot.poller.remove(s)
	}
	return old&parked != 0
}
