package imapclient

import "context"

// Idle runs IDLE (RFC 9051 §6.3.13) until the second context ends. Then it sends DONE, and the
// connection can be used again. Conn.Updates receives the server's data, and may cancel the second
// context. Idle also returns if the server ends IDLE. If ctx ends, the connection ends too, as in
// all operations.
//
// Idle waits for data without a timeout. But servers may close a connection after 30 minutes (RFC
// 2177 §3), so the second context should end earlier.
func (c *Conn) Idle(ctx, until context.Context) error { return c.IdleThenNoop(ctx, until, nil) }

// IdleThenNoop is Idle. When the second context ends, it calls wanted, unless that is nil, on
// another goroutine. If wanted returns true, NOOP follows DONE in the same write. A refusal of NOOP
// is ignored.
func (c *Conn) IdleThenNoop(ctx, until context.Context, wanted func() bool) error {
	finish, err := c.begin(ctx)
	if err != nil {
		return err
	}
	if err := c.lock(c.scannedByIdle()); err != nil {
		return finish(err)
	}
	err = c.run([]Command{&idle{until: until, wantsNoop: wanted}})
	c.r.waiting = false
	return finish(err)
}

// An idle is the command IDLE. Its method converse does all the work, including the wait.
type idle struct {
	Reply
	until     context.Context
	wantsNoop func() bool
}

func (*idle) name() string { return "IDLE" }

func (*idle) write(w *writer) { w.raw("IDLE") }

func (i *idle) converse(w *writer) {
	c := w.c
	w.await()
	if w.dead() {
		return
	}
	c.Locks.Unlock()
	w.e.Buf = nil
	c.r.waiting = true
	c.socket.await(awaitNews)
	done := make(chan struct{})
	// The reply to NOOP may come before the one to IDLE, so NOOP is pending from the start.
	noop, sent := &pending{cmd: &Noop{}}, false
	if i.wantsNoop != nil {
		noop.tag = c.tag()
		c.pending = append(c.pending, noop)
	}
	scanned := c.scannedByIdle()
	stop := context.AfterFunc(i.until, func() {
		defer close(done)
		if err := c.lock(scanned); err != nil {
			return // the connection has ended
		}
		// Set the timeout first, because the answer may arrive before Write returns.
		c.socket.await(awaitResponse)
		text := "DONE\r\n"
		sent = i.wantsNoop != nil && i.wantsNoop()
		if sent {
			text += noop.tag + " NOOP\r\n"
		}
		c.tap().BeginCommand() // the trace may have begun during IDLE
		if err := c.write([]byte(text)); err != nil {
			_ = c.end(&NetworkError{Op: "write", Err: err})
		}
	})
	w.await()
	if !w.dead() {
		w.fail(&ProtocolError{Msg: "second continuation request in IDLE"})
	}
	if !stop() {
		<-done // no other write may begin before DONE is written
	}
	noop.done = noop.done || !sent
	c.socket.await(awaitResponse)
}
