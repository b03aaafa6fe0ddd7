package clientconn

import (
	"context"
	"net"
)

// Turns limit how many TLS handshakes use a processor at the same time: its capacity is their
// number. If thousands of clients connect at once, they are served one after the other. Otherwise
// all handshakes would share the processors and end at the same late moment, when many clients have
// given up.
type Turns chan struct{}

// A turnConn is the socket below TLS. While the server computes its answer to the client's
// first message, which needs most of the time of a handshake, it holds one of the turns. It holds
// none while it waits for the client.
type turnConn struct {
	net.Conn
	*turn // nil after the answer
}

type turn struct {
	ctx   context.Context // of the handshake
	turns Turns
	taken bool
}

func (c *turnConn) Read(p []byte) (int, error) {
	if c.turn == nil {
		return c.Conn.Read(p)
	}
	c.leave()
	n, err := c.Conn.Read(p)
	if err == nil {
		err = c.take()
	}
	return n, err
}

func (c *turnConn) Write(p []byte) (int, error) {
	if c.turn != nil {
		c.leave() // first, because the client may refuse to receive anything
		c.turn = nil
	}
	return c.Conn.Write(p)
}

// take waits for a turn, or until the time for the handshake is over.
func (t *turn) take() error {
	select {
	case t.turns <- struct{}{}:
		t.taken = true
		return nil
	case <-t.ctx.Done():
		return t.ctx.Err()
	}
}

func (t *turn) leave() {
	if t.taken {
		t.taken = false
		<-t.turns
	}
}
