package lmtp

import (
	"io"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// This file serves "imapd trace". trace.go is about the header fields that record a mail's path.

// Identity implements tracing.Conn.
func (c *conn) Identity() tracing.Identity {
	return tracing.Identity{Protocol: tracing.LMTP, Address: c.Remote()}
}

// Label implements tracing.Conn.
func (c *conn) Label() (session, peer string) {
	if !c.Remote().IsValid() {
		return "", "a Unix socket"
	}
	return "", c.Remote().String()
}

// tap returns the connection's Tap, or nil. c is nil for a delivery without a connection.
func (c *conn) tap() *tracing.Tap {
	if c == nil {
		return nil
	}
	return c.slot.Tap(c.srv.o.Trace, c)
}

// Write sends replies to the client, and to the trace.
func (c *conn) Write(p []byte) (int, error) {
	if c.tlsRequested.Load() || c.omitsGreeting.Swap(false) {
		return len(p), nil
	}
	reply := unqualifyReply(p)
	c.tap().Responses(reply)
	if _, err := c.Conn.Write(reply); err != nil {
		return 0, err
	}
	if isConsentToTLS(reply) {
		c.tlsRequested.Store(true)
	}
	return len(p), nil
}

// A tappedInput reads the client's input, and passes it to the trace.
type tappedInput struct{ c *conn }

func (in tappedInput) ReadSlice(delimiter byte) ([]byte, error) {
	piece, err := in.c.in.ReadSlice(delimiter)
	in.c.tap().Commands(piece)
	return piece, err
}

// tapInput passes bytes to the trace when go-smtp gets them, not when they arrive: a pipelined
// command may belong to the next mail, which is for another user.
func (c *conn) tapInput(p []byte) {
	tap := c.tap()
	if tap == nil {
		return
	}
	c.mu.Lock()
	atCommand := c.idle && c.line == 0
	c.mu.Unlock()
	if atCommand {
		tap.Resume(tracing.Command, tracing.Response)
	}
	tap.Commands(p)
}

// tapRecipient lets the traces of all users whom an address may mean show the mail, even if it is
// going to be refused.
func (c *conn) tapRecipient(address string) {
	tap := c.tap()
	if tap == nil {
		return
	}
	candidates, _ := c.srv.o.Names.Recipients(address) // an invalid address means nobody
	for _, candidate := range candidates {
		tap.Recipient(candidate.Name)
	}
}

// Identity implements tracing.Conn.
func (h *hop) Identity() tracing.Identity {
	return tracing.Identity{Protocol: tracing.LMTP, ToServer: true, For: h.client.tap()}
}

// Label implements tracing.Conn.
func (h *hop) Label() (session, peer string) { return "", h.address }

func (h *hop) tap() *tracing.Tap {
	if h.client == nil {
		return nil
	}
	return h.slot.Tap(h.client.srv.o.Trace, h)
}

// tapReplies returns a reader that also passes the server's replies to the trace.
func (h *hop) tapReplies(r io.Reader) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		h.tap().Responses(p[:n])
		return n, err
	})
}
