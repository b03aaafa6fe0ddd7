package upstreamtest

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/tracker"
)

// stopTimeout is the time limit for stopping a server.
const stopTimeout = time.Minute

// A Server describes an IMAP server in this process: a backend, or a node in front of one.
type Server struct {
	fakes.PlainLogins
	Store  mailstore.Served
	Bus    *eventbus.Bus
	Verify func(context.Context, netip.Addr, auth.Credentials) (auth.Login, error)
	SASL   []string    // the mechanisms; without any, clients use LOGIN
	TLS    *tls.Config // for STARTTLS; may be nil
}

// Mechanisms implements imapserver.Authenticator.
func (s Server) Mechanisms() []string { return s.SASL }

// Authenticate implements imapserver.Authenticator.
func (s Server) Authenticate(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error) {
	return s.Verify(ctx, remote, c)
}

// Serve starts a server. The function stop, or else the end of the test, ends it and closes its store
// and its bus.
func Serve(t testing.TB, ln net.Listener, s Server) (stop func()) {
	t.Helper()
	trackers := tracker.New(tracker.Options{Store: s.Store, Bus: s.Bus, Log: zerolog.Nop()})
	server, err := imapserver.New(imapserver.Options{
		Store:    s.Store,
		Trackers: trackers,
		Auth:     s,
		Log:      zerolog.Nop(),
		TLS:      s.TLS,
		Settings: imapserver.DefaultSettings(),
	})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		done <- server.Serve(context.Background(), ln, imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways})
	}()
	stop = sync.OnceFunc(func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		stopped := errors.Join(server.Shutdown(ctx), <-done)
		trackers.Close()
		if err := errors.Join(stopped, s.Store.Close()); err != nil {
			t.Error(err)
		}
		s.Bus.Close(context.Background())
	})
	t.Cleanup(stop)
	return stop
}
