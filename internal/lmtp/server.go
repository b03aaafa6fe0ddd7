package lmtp

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"

	"github.com/emersion/go-smtp"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/frontend"
)

// Serve serves the clients of ln until ctx ends. Then it closes ln, and ends idle connections with
// the reply 421. Messages that are being received may finish within Options.Grace. Serve returns
// nil when all connections have ended. If ln fails earlier, it returns an error.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	return s.frontend.Run(ctx, ln, frontend.Listener{
		Protocol: "lmtp",
		Open:     func(nc *frontend.Conn) frontend.Client { return s.open(ctx, nc) },
	}, s.o.Grace)
}

// Drain(true) makes the Server refuse new connections, and end existing ones as soon as they are
// idle. Both get the reply 421. After Drain(false), the Server accepts connections again.
func (s *Server) Drain(on bool) { s.frontend.SetDraining(on) }

// product follows the host name in the greeting. Other nodes recognise Starling by it.
const product = " Starling"

// Serve talks to the client, until the connection has ended.
func (c *conn) Serve() {
	c.tap().Connected()
	c.runDialogue(c.offeredTLS())
	if !c.tlsRequested.Load() {
		return
	}
	if err := c.startTLS(); err != nil {
		c.handshakeFailed(err)
		return
	}
	c.runDialogue(nil)
}

// runDialogue lets go-smtp talk to the client, until the connection ends or TLS begins. With
// offered, it announces STARTTLS.
func (c *conn) runDialogue(offered *tls.Config) {
	s := c.srv
	server := smtp.NewServer(smtp.BackendFunc(func(sc *smtp.Conn) (smtp.Session, error) {
		log := s.o.Log.With().Uint64("conn", s.connected.Add(1)).Logger()
		c.inEnvelope.Store(true)
		return &session{srv: s, ctx: c.ctx, conn: c, smtp: sc, log: log}, nil
	}))
	server.LMTP = true
	server.Domain = s.o.Hostname + product
	server.MaxRecipients = s.o.MaxRecipients
	// go-smtp refuses messages with exactly MaxMessageBytes.
	server.MaxMessageBytes = s.o.MaxMessage + 1
	server.MaxLineLength = 0 // conn limits the lines of commands; messages may have lines of any length
	server.ReadTimeout = s.o.Timeout
	server.EnableSMTPUTF8 = true
	server.TLSConfig = offered
	server.ErrorLog = logger{s.o.Log}
	server.Serve(&oneConn{dialogueConn{c}})
	server.Shutdown(context.Background()) // only waits
}

// A oneConn is a listener with a single connection, because go-smtp serves only listeners.
type oneConn struct{ next net.Conn }

func (l *oneConn) Accept() (net.Conn, error) {
	c := l.next
	if c == nil {
		return nil, net.ErrClosed
	}
	l.next = nil
	return c, nil
}

func (l *oneConn) Close() error   { return nil }
func (l *oneConn) Addr() net.Addr { return nil }

// A logger receives the log messages of go-smtp: panics with their stack, and errors of
// connections.
type logger struct{ log zerolog.Logger }

// Printf logs an error of a connection at debug level, and a panic as an error.
func (l logger) Printf(format string, v ...any) {
	event := l.log.Debug()
	if strings.HasPrefix(format, "panic") {
		event = l.log.Error()
	}
	event.Msgf(format, v...)
}

// Println logs messages without a format.
func (l logger) Println(v ...any) { l.log.Warn().Msg(fmt.Sprint(v...)) }
