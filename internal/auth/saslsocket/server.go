package saslsocket

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// An Authenticator checks credentials; *auth.Authenticator is one. It delays and logs failed logins
// and may take long. Its errors are those of package auth and of the store.
type Authenticator interface {
	auth.KeyStore
	// Mechanisms returns the SASL mechanisms to offer; auth.NewSASLServer must know them.
	Mechanisms() []string
	Authenticate(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error)
}

// Options configure a Server. All must be set.
type Options struct {
	Auth Authenticator
	// MaxConnections limits the connections of mail servers.
	MaxConnections int
	// MaxLogins limits the unfinished logins of one connection.
	MaxLogins int
	// Timeout is the time limit for writing an answer.
	Timeout time.Duration
	// Trusted are the addresses that may connect by TCP. Unix sockets are protected by their file
	// permissions.
	Trusted []netip.Prefix
	Stages  *clientstage.Recorder // gets the refused connections; may be nil
	Log     zerolog.Logger
}

// A Server serves mail servers on any number of listeners. It believes the addresses that a mail
// server sends for its own clients, so only mail servers may reach the listeners.
type Server struct {
	o         Options
	frontend  *frontend.Frontend
	connected atomic.Uint32
	seldom    loglimit.Lines
}

// New returns a Server.
func New(o Options) *Server {
	return &Server{o: o, frontend: frontend.New(nil, frontend.Options{
		Trusted:    o.Trusted,
		Limits:     frontend.Limits{Connections: o.MaxConnections, WriteTimeout: o.Timeout},
		LimitKey:   "sasl.max_connections",
		TrustedKey: "sasl.trusted",
		Stages:     o.Stages,
		Log:        o.Log,
	})}
}

// Serve serves the clients of ln until ctx ends, and then closes ln. Logins that are being checked
// at that time get a temporary failure. Serve returns when all connections have ended, with an
// error if ln has failed before ctx ended.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	open := func(nc *frontend.Conn) frontend.Client { return s.open(ctx, nc) }
	return s.frontend.Run(ctx, ln, frontend.Listener{Protocol: clientstage.SASL, Open: open}, s.o.Timeout)
}

// complain logs an error, but only one of many similar ones.
func (s *Server) complain(message string, err error) {
	if due, since := s.seldom.Due(message); due {
		s.o.Log.Error().Err(err).Int("more", since).Msg(message)
	}
}
