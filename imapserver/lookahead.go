package imapserver

import (
	"bufio"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/network/rawio"
)

// A lookahead reads the input that has arrived, between two commands, without consuming it.
type lookahead struct {
	conn   *conn
	limit  int // of offset
	offset int // in the connection's read buffer

	in  *bufio.Reader // nil before the first use
	dec imapwire.Decoder
}

var errNotArrived = errors.New("the input has not arrived")

// begin returns a decoder for at most limit bytes of the input. It fails at a command that is incomplete, or whose
// client waits for a continuation request.
func (l *lookahead) begin(c *conn, limit int) *imapwire.Decoder {
	if l.in == nil {
		l.in = bufio.NewReader(l)
	}
	*l = lookahead{conn: c, limit: limit, in: l.in, dec: c.dec}
	l.in.Reset(l)
	l.dec.Observer = nil
	l.dec.Continue = func() error { return errNotArrived }
	l.dec.Reset(l.in)
	return &l.dec
}

// release drops all references to the connection.
func (l *lookahead) release() { *l = lookahead{in: l.in} }

func (l *lookahead) Read(p []byte) (int, error) {
	c := l.conn
	if l.offset == l.limit || l.offset == c.in.Buffered() && !c.bufferArrived(true) {
		return 0, errNotArrived
	}
	input := c.buffered()
	n := copy(p, input[l.offset:min(len(input), l.limit)])
	l.offset += n
	return n, nil
}

// buffered returns the content of the read buffer, which is valid until the next read.
func (c *conn) buffered() []byte {
	input, _ := c.in.Peek(c.in.Buffered()) // it cannot fail
	return input
}

// bufferArrived adds input that has arrived to the read buffer, and reports whether there was any. Compressed
// input needs a moment on another goroutine, which it gets only if more input is likely.
func (c *conn) bufferArrived(isLikely bool) bool {
	hasInput := isLikely
	if c.spot.Polled() {
		hasInput = rawio.HasInput(c.stream.NetConn())
	}
	if c.in.Buffered() == c.in.Size() {
		c.refill(c.buffered(), 2*c.in.Size())
	}
	c.readWait = -time.Second // see await
	if hasInput {
		c.readWait = idlePoll
	}
	_, err := c.in.Peek(c.in.Buffered() + 1) // a later read meets a lasting error again
	c.readWait = 0
	return err == nil
}
