package imapserver

import (
	"net/netip"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/park"
	"github.com/starling-mail/starling/imapserver/stream"
	"github.com/starling-mail/starling/internal/door"
	"github.com/starling-mail/starling/mailstore"
)

// A doorClient is a conn as the Server's door sees it.
type doorClient conn

// open returns the connection for a client that the door has admitted.
func (s *Server) open(st *stream.Conn, l *ListenerOptions) *doorClient {
	c := &conn{
		srv:         s,
		listener:    l,
		stream:      st,
		remote:      door.AddressOf(st),
		state:       notAuthenticated,
		lastCommand: time.Now(),
		backend:     mailstore.Traits{Lacks: s.opts.Lacks},
	}
	c.spot = s.lot.Spot(st, c.wake)
	c.count()
	return (*doorClient)(c)
}

func (v *doorClient) Serve()             { (*conn)(v).takeOver(park.Readable, (*conn).greet) }
func (v *doorClient) Remote() netip.Addr { return v.remote }
func (v *doorClient) Close() error       { return v.stream.Close() }

func (v *doorClient) State() door.State {
	switch {
	case v.leaving.Load() != nil:
		return door.Leaving
	case v.spot.Parked():
		return door.Idle
	}
	return door.Working
}

func (v *doorClient) Leave(why door.Reason) {
	v.leaving.CompareAndSwap(nil, byeFor(why)) // before Wake, so that the connection sees it
	if why == door.Yield {
		v.Close() // before Wake, so that a parked connection finds the stream closed and does not park again
	}
	v.spot.Wake()
}

// byeFor returns the BYE after which a client connects again.
func byeFor(why door.Reason) *byeError {
	return &byeError{code: imap.ResponseCodeUnavailable, text: string(why)}
}

// greet does the TLS handshake, if the listener has implicit TLS, and sends the greeting. Then it
// serves the client.
func (c *conn) greet(why park.Reason) error {
	c.tap().Connected()
	if c.listener.ImplicitTLS {
		if err := c.handshake(); err != nil {
			return err
		}
	}
	growStack() // not earlier: thousands of clients may wait for their handshake
	c.enc.Begin("", imap.StatusResponseTypeOK)
	c.enc.Raw("[")
	c.writeCapabilities()
	c.enc.Raw("] ")
	c.enc.Text("Starling ready")
	return c.serve(why)
}
