package imapserver

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/park"
	"github.com/starling-mail/starling/internal/base/nonblock"
	"github.com/starling-mail/starling/internal/diagnosis/stage"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
)

// The two directions of a relay are independent: a client may send a message while it receives one.
// The owner of the client's Spot passes commands, and is the only writer to the backend. The owner of
// the link's Spot passes responses, and is the only writer to the client.
//
// Most wake-ups pass one small packet. They run on the poller's goroutine, so they must not wait. If
// the receiver is slow, or much data follows, a new goroutine continues.

const (
	// relayBuffer is the most that one step reads, in bytes.
	relayBuffer = 64 << 10
	// lastAnswersWithin is how long the backend may stay silent after the client has closed its side.
	lastAnswersWithin = 5 * time.Second
	// refreshWithin is how long the backend may take for its first answer to a refresh.
	refreshWithin = 30 * time.Second
)

// relayBuffers are the buffers of a direction while it has an owner.
type relayBuffers struct {
	in  [relayBuffer]byte
	out []byte
}

// A step passes some input on. It returns how the direction continues, and the deadline for parking.
type step func(r *relay, b *relayBuffers) (next, time.Time)

// next is what a direction does after a step.
type next uint8

const (
	nextInput  next = iota // park until there is input
	nextWake               // park, but leave the input where it is
	nextStep               // more input is waiting, or the receiver must first take the output
	nextHalted             // leave the connection to the other direction
)

func (r *relay) wakeCommands(park.Reason) {
	r.socket.ExpectInput()
	r.pump(r.conn.spot, (*relay).passCommands, false)
}

func (r *relay) wakeResponses(park.Reason) {
	r.link.Socket.ExpectInput()
	r.pump(r.spot, (*relay).passResponses, false)
}

// pump makes steps as the owner of a Spot, until it parks or halts.
func (r *relay) pump(spot *park.Spot, pass step, mayWait bool) {
	for {
		then, deadline := r.step(pass)
		switch {
		case then == nextInput:
			spot.Park(deadline) // the Spots are closed only after both directions have halted
		case then == nextWake:
			spot.Pause(deadline)
		case then == nextHalted:
			r.halted()
		case mayWait:
			r.flush(spot)
			continue
		default:
			go func() {
				r.flush(spot)
				r.pump(spot, pass, true)
			}()
		}
		return
	}
}

// step calls pass with buffers. A panic ends only this connection, as in takeOver.
func (r *relay) step(pass step) (then next, deadline time.Time) {
	s := r.conn.srv
	b, ok := s.relayBuffers.Get().(*relayBuffers)
	if !ok {
		b = new(relayBuffers)
	}
	defer func() {
		s.relayBuffers.Put(b)
		if p := recover(); p != nil {
			r.conn.log(s.opts.Log.Error()).Interface("panic", p).Bytes("stack", debug.Stack()).Msg("connection ended by a panic")
			r.fail(errFault)
			r.link.Close()
			then = nextHalted
		}
	}()
	return pass(r, b)
}

func (r *relay) fail(why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop(why)
}

func (r *relay) failBackend(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop(r.endOfBackend(cause))
}

// flush waits until the receiver of a direction has taken its output. Meanwhile the direction reads
// nothing, which holds back the sender.
func (r *relay) flush(spot *park.Spot) {
	switch {
	case spot == r.spot && r.socket.Backlogged():
		if err := r.socket.Flush(r.conn.srv.settings.Load().WriteTimeout); err != nil {
			r.fail(writeError(err))
		}
	case spot != r.spot && r.link.Socket.Backlogged():
		// A backend may stop reading until the client has read its answers, so it gets as much time as
		// the client.
		if err := r.link.Socket.Flush(r.conn.srv.settings.Load().Autologout); err != nil {
			r.failBackend(err)
		}
	}
}

// readAvailable reads the input that has arrived, as far as it fits into p.
func readAvailable(spot *park.Spot, p []byte) (n int, err error) {
	if !spot.Polled() {
		_ = spot.SetReadDeadline(time.Unix(1, 0)) // this sets only a field
	}
	for n < len(p) && err == nil {
		var more int
		more, err = spot.Read(p[n:])
		n += more
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return n, nil
	}
	return n, err
}

// afterWrite returns how a direction continues that has read n bytes, and written to a socket.
func afterWrite(n int, to *nonblock.Socket) next {
	if n == relayBuffer || to.Backlogged() {
		return nextStep
	}
	return nextInput
}

// passCommands is the step from the client to the backend.
func (r *relay) passCommands(b *relayBuffers) (next, time.Time) {
	var n int
	var readErr error
	reads, halted := r.wantsCommands()
	if halted {
		return nextHalted, time.Time{}
	}
	if reads {
		n, readErr = readAvailable(r.conn.spot, b.in[:])
	}
	pass := r.takeCommands(b, n, readErr)
	if pass.follow {
		r.backend.Follow((*relayObserver)(r))
	}
	if pass.owesAnswer && !r.socket.Backlogged() { // a slow client delays the answer too
		r.link.Sent()
	}
	if len(b.out) > 0 {
		if _, err := r.link.Write(b.out); err != nil {
			r.failBackend(err)
		}
	}
	then := afterWrite(n, r.link.Socket)
	switch {
	case then == nextStep:
	case pass.holds:
		then = nextWake
	case !reads:
		then = nextStep // TLS may have input, which no poller reports
	}
	return then, pass.deadline
}

// wantsCommands reports whether the client's input may be read.
func (r *relay) wantsCommands() (reads, halted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.machine.Holds() && !r.inputEnded, r.halt != nil
}

// A commandPass is the work that takeCommands leaves for the time without the lock.
type commandPass struct {
	deadline   time.Time
	holds      bool // no input may be read
	follow     bool // the client has sent its first IDLE
	owesAnswer bool // the backend must answer the output
}

// takeCommands gives the Machine n bytes from the client, and puts the output for the backend into b.
func (r *relay) takeCommands(b *relayBuffers, n int, readErr error) (pass commandPass) {
	c, m := r.conn, &r.machine
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if n > 0 {
		c.srv.counters.received.Add(uint64(n))
		c.received += uint64(n)
		c.lastCommand = now
	}
	leaving := r.whyLeaving() != nil
	if leaving {
		m.Stop()
	}
	followed := r.follows
	var err error
	b.out, err = m.FromClient(b.out[:0], b.in[:n])
	b.out = r.refresh(b.out, now)
	r.show()

	r.inputEnded = r.inputEnded || readErr != nil
	pass.deadline, readErr = r.checkTimes(now, readErr)
	switch {
	case err != nil:
		r.stop(&byeError{code: imap.ResponseCodeClientBug, text: err.Error()})
	case readErr != nil:
		r.stop(readErr)
	case leaving, r.inputEnded, m.OwnCommandDue(), m.ResponsesDue():
		r.wakeIfQuiet()
	}
	pass.holds = m.Holds() || r.inputEnded
	pass.follow = r.follows && !followed
	pass.owesAnswer = len(b.out) > 0 && !m.AwaitsClient()
	return pass
}

// wakeIfQuiet lets the other direction act, unless the next response will do that. mu is held.
func (r *relay) wakeIfQuiet() {
	if !r.machine.Busy() || r.machine.ResponsesDue() {
		r.spot.Wake()
	}
}

// checkTimes returns when the client's time is up, or the error that ends the session now. mu is held.
func (r *relay) checkTimes(now time.Time, readErr error) (deadline time.Time, err error) {
	c, m := r.conn, &r.machine
	st := c.srv.settings.Load()
	limit, expired := st.Autologout, error(errAutologout)
	switch {
	case readErr != nil && readErr != io.EOF:
		return deadline, &clientError{readErr}
	case r.inputEnded && m.AwaitsClient():
		return deadline, io.ErrUnexpectedEOF
	case r.inputEnded:
		limit, expired = min(limit, lastAnswersWithin), io.EOF
	case m.AwaitsClient() && !m.Holds():
		limit, expired = min(limit, st.CommandTimeout), errCommandTimeout
	}
	deadline = c.lastCommand.Add(limit)
	if r.refreshed != 0 && m.Refreshing() { // the client cannot notice that the node's own commands hang
		if due := time.Unix(0, r.refreshed).Add(min(refreshWithin, st.CommandTimeout)); due.Before(deadline) {
			deadline, expired = due, errRefreshHangs
		}
	}
	if until := time.Unix(0, c.until); c.until != 0 && until.Before(deadline) {
		deadline, expired = until, errTokenExpired
	}
	if !now.Before(deadline) {
		return deadline, expired
	}
	return deadline, nil
}

// whyLeaving returns the BYE with which the node ends the session after the commands in progress, or nil.
func (r *relay) whyLeaving() *byeError {
	if r.conn.srv.closing.Err() != nil {
		return errClosing
	}
	return r.conn.leaving.Load()
}

// passResponses is the step from the backend to the client.
func (r *relay) passResponses(b *relayBuffers) (next, time.Time) {
	var n int
	var readErr error
	if !r.responsesEnded { // a halt does not prevent the read that may bring the backend's BYE
		n, readErr = readAvailable(r.spot, b.in[:])
	}
	if n > 0 {
		r.link.Received()
	}
	pass := r.takeResponses(b, n, readErr)
	for _, box := range pass.changed {
		r.backend.Changed(box)
	}
	if len(b.out) > 0 {
		if _, err := r.conn.stream.Write(b.out); err != nil {
			r.fail(writeError(err))
		}
	}
	if r.socket.Backlogged() {
		return nextStep, pass.deadline
	}
	if pass.halt == nil {
		return afterWrite(n, r.socket), pass.deadline
	}
	if pass.halt != errOwnCommand {
		r.link.Close() // the other direction may be waiting for the backend
	}
	return nextHalted, time.Time{}
}

// A responsePass is the work that takeResponses leaves for the time without the lock.
type responsePass struct {
	deadline time.Time
	changed  []imaprelay.Mailbox
	halt     error
}

// takeResponses gives the Machine n bytes from the backend, and puts the output for the client into b.
func (r *relay) takeResponses(b *relayBuffers, n int, readErr error) (pass responsePass) {
	c, m := r.conn, &r.machine
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	b.out = b.out[:0]
	if gone(r.halt) || r.halt == errFault {
		pass.halt = r.halt
		return pass
	}
	if n > 0 && m.Busy() {
		c.lastCommand = now // a long download is no silence
	}
	atBoundary := m.BetweenResponses()
	var err error
	b.out, err = m.FromBackend(b.out, b.in[:n])
	r.noteRefreshed(now, len(b.out) > 0)
	b.out, pass.deadline = r.keepAlive(b.out, now)
	r.noteOutput(b.out, atBoundary, now)
	r.show()

	switch why := r.whyLeaving(); {
	case r.halt != nil:
	case err != nil:
		r.stop(&byeError{code: imap.ResponseCodeClientBug, text: err.Error()})
	case readErr != nil:
		r.stop(r.endOfBackend(readErr))
	case why != nil && m.Quiet():
		r.stop(why)
	case m.OwnCommandDue():
		r.stop(errOwnCommand)
	case r.inputEnded && m.Quiet() && !m.Holds():
		r.stop(io.EOF)
	case m.CommandsDue():
		c.spot.Wake()
	}
	pass.halt = r.halt
	r.responsesEnded = r.halt != nil
	pass.changed, r.changed = r.changed, nil
	return pass
}

// endOfBackend returns the reason to end a session whose backend connection has failed. mu is held.
func (r *relay) endOfBackend(err error) error {
	switch {
	case r.machine.LoggedOut():
		return errLogout
	case r.conn.leaving.Load() != nil:
		return r.conn.leaving.Load()
	case err == io.EOF || err == io.ErrUnexpectedEOF:
		return errBackendClosed
	}
	return fmt.Errorf("backend: %w", err)
}

// keepAlive adds a response for a client in IDLE that has got none for long. It also returns when the
// next one is due. mu is held.
func (r *relay) keepAlive(out []byte, now time.Time) (_ []byte, due time.Time) {
	c := r.conn
	interval := c.srv.settings.Load().KeepAlive
	if interval <= 0 || !r.machine.Idling() || !r.machine.BetweenResponses() {
		return out, time.Time{}
	}
	due = c.lastWrite.Add(interval)
	if len(out) == 0 && now.Before(due) {
		return out, due
	}
	if len(out) == 0 {
		c.recordSilence(stage.OK)
		out = append(out, "* OK Still here\r\n"...)
	}
	return out, now.Add(interval)
}
