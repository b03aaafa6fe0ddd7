package imapclient

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/starling-mail/starling/internal/network/park"
)

// StartIdle is IdleThenNoop, but returns at once. done gets the result on another goroutine, which
// may then use the Conn.
//
// While the server is silent, the connection is parked in lot, and needs no goroutine, unless it has
// compression or no socket. All calls for one Conn must name the same lot.
func (c *Conn) StartIdle(ctx, until context.Context, lot *park.Lot, wanted func() bool, done func(error)) {
	if !c.canPark(lot) {
		go func() { done(c.IdleThenNoop(ctx, until, wanted)) }()
		return
	}
	c.idling = &parkedIdle{conn: c, until: until, wantsNoop: wanted, done: done}
	go c.idling.begin(ctx)
}

// canPark reports whether a parkedIdle can run on the connection.
func (c *Conn) canPark(lot *park.Lot) bool {
	if _, compressed := c.top.(*deflated); compressed {
		return false // a timeout would end the stream for good
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return false
	}
	if c.spot == nil {
		c.spot = lot.Spot(c.socket.Conn, c.resume)
	}
	return true
}

// AwaitInput waits until the server sends something or hangs up, or until a context or the connection
// ends. It reads nothing, and may return earlier. The result is false if it cannot wait for this connection.
func (c *Conn) AwaitInput(until context.Context, lot *park.Lot) bool {
	if !c.Quiet() || !c.canPark(lot) || !c.spot.Polled() {
		return false
	}
	c.woken = make(chan struct{})
	stop := context.AfterFunc(until, c.spot.Wake)
	defer stop()
	if c.spot.Park(time.Time{}) {
		<-c.woken
	}
	c.woken = nil
	return true
}

// resume continues the operation that has parked the connection.
func (c *Conn) resume(why park.Reason) {
	if c.idling != nil {
		c.idling.resume(why)
	} else {
		close(c.woken)
	}
}

// unpark lets a parked operation notice the end of the connection. mu is held.
func (c *Conn) unpark() {
	if c.spot != nil && c.spot.Close() {
		go c.resume(park.Woken)
	}
}

// A parkedIdle is an IDLE of StartIdle. One goroutine at a time continues it.
type parkedIdle struct {
	conn      *Conn
	until     context.Context
	wantsNoop func() bool
	done      func(error)

	command    *pending
	finish     func(error) error // see Conn.begin
	stopWaking func() bool
}

// begin sends IDLE, and waits for the server's consent.
func (i *parkedIdle) begin(ctx context.Context) {
	c := i.conn
	finish, err := c.begin(ctx)
	if err != nil {
		c.idling = nil
		i.done(err)
		return
	}
	i.finish = finish
	i.stopWaking = context.AfterFunc(i.until, c.spot.Wake)
	if err := c.lock(c.scannedByIdle()); err != nil {
		i.end(err)
		return
	}
	if err := c.send([]Command{&simple{line: "IDLE"}}); err != nil {
		i.end(err)
		return
	}
	i.command = c.pending[0]
	if _, err := c.await(i.command); err != nil {
		i.end(err)
		return
	}
	c.Locks.Unlock()
	c.w.e.Buf = nil
	c.r.waiting = true
	i.resume(park.Woken)
}

// resume reads the responses that have arrived. Then it parks the connection or ends IDLE.
func (i *parkedIdle) resume(why park.Reason) {
	c := i.conn
	input := awaitBuffered
	if why == park.Readable {
		input = awaitArrived
	}
	for !i.command.done && i.until.Err() == nil && c.Err() == nil {
		if !c.hasInput(input) {
			if !c.spot.Polled() {
				i.awaitInput()
			} else if c.spot.Park(time.Time{}) {
				return
			}
			continue
		}
		input = awaitBuffered
		if a, err := c.step(); err == nil && a == continued {
			_ = c.end(&ProtocolError{Msg: "second continuation request in IDLE"})
		}
	}
	i.end(i.sendDone())
}

// awaitInput replaces parking for a connection without a socket, so that simulations run the same
// code as real connections. It returns when input has arrived, or IDLE should end.
func (i *parkedIdle) awaitInput() {
	c := i.conn
	c.r.response()
	c.socket.awaitNext(awaitNews)
	defer c.socket.awaitNext(awaitResponse)
	interrupted := make(chan struct{})
	stop := context.AfterFunc(i.until, func() {
		c.socket.await(awaitBuffered)
		close(interrupted)
	})
	if !c.r.fill() && errors.Is(c.r.err, os.ErrDeadlineExceeded) {
		c.r.err = nil
	}
	if !stop() {
		<-interrupted
	}
}

// sendDone ends IDLE, unless the server or an error has, and returns the result of the command.
func (i *parkedIdle) sendDone() error {
	c := i.conn
	if i.command.done {
		return i.command.cmd.reply().Err
	}
	if err := c.Err(); err != nil {
		return err
	}
	if err := c.lock(c.scannedByIdle()); err != nil {
		return err
	}
	text := "DONE\r\n"
	if i.wantsNoop != nil && i.wantsNoop() {
		noop := &pending{tag: c.tag(), cmd: &Noop{}}
		c.pending = append(c.pending, noop)
		text += noop.tag + " NOOP\r\n"
	}
	c.tap().BeginCommand() // the trace may have begun during IDLE
	if err := c.write([]byte(text)); err != nil {
		return c.end(&NetworkError{Op: "write", Err: err})
	}
	if err := c.wait(); err != nil {
		return err
	}
	return i.command.cmd.reply().Err
}

func (i *parkedIdle) end(err error) {
	i.stopWaking()
	i.conn.r.waiting = false
	i.conn.idling = nil
	i.done(i.finish(err))
}

// hasInput reports whether a response has begun, or reading has failed. Otherwise the connection holds
// no buffer afterwards.
func (c *Conn) hasInput(input awaited) bool {
	r := &c.r
	if r.pos < r.end {
		return true
	}
	r.response()
	c.socket.awaitNext(input)
	defer c.socket.awaitNext(awaitResponse)
	if r.fill() || !errors.Is(r.err, os.ErrDeadlineExceeded) {
		return true
	}
	r.err = nil
	r.interned = interned{}
	return false
}
