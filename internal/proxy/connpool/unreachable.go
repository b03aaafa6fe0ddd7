package connpool

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/network/shortage"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// This file tells a server that cannot be connected to from one that is full, slow or throttling.

// A connectError means that a connection has failed before the server's greeting.
type connectError struct{ error }

var _ mailstore.ConnectError = connectError{}

func (e connectError) Unwrap() error { return e.error }

func (connectError) CannotConnect() {}

// noteConnect records the result of an attempt to connect. It returns err, as a connectError if it is one.
func (s *Server) noteConnect(ctx context.Context, err error) error {
	if ctx.Err() != nil || shortage.Is(err) {
		return err
	}
	_, broken := errors.AsType[*imapclient.NetworkError](err)
	s.cannotConnect.Store(broken)
	if broken {
		return connectError{err}
	}
	return err
}

// backoffError returns the error for a login that must not begin, because the last one has failed.
func (s *Server) backoffError() error {
	if s.cannotConnect.Load() {
		return connectError{errDown}
	}
	return errDown
}

// RefusesTCP reports whether the last TCP connection has failed at all addresses of the server.
func (s *Server) RefusesTCP() bool {
	dialer := s.o.Dialer
	return dialer.Addresses != nil && dialer.Addresses.IsDown(dialer.Addr)
}

// HasConnections reports whether any account has an open connection.
func (s *Server) HasConnections() bool {
	now := time.Now()
	return slices.ContainsFunc(s.inUse(), func(a *Account) bool { return a.countOpen(now) > 0 })
}

// RetryTCP renews the result of RefusesTCP, if a new client's login would try the server now. It does not
// await the greeting: the client's own login does, so a slow server costs no more time than without RetryTCP.
func (s *Server) RetryTCP(ctx context.Context) {
	turn, err := s.awaitTurn(ctx, &attempt{evict: scheduler.LastCommand})
	if err != nil {
		return
	}
	if s.RefusesTCP() { // otherwise the attempt before this one has succeeded
		err = s.tryTCP(ctx)
	}
	outcome := scheduler.Inconclusive
	if serverDown(ctx, false, err) {
		outcome = scheduler.NotReached
	}
	s.finishLogin(turn, outcome, err)
}

// tryTCP opens and closes a TCP connection. A failure counts like that of a login.
func (s *Server) tryTCP(ctx context.Context) error {
	dialer := s.o.Dialer
	socket, _, err := dialer.DialTCP(ctx)
	if err == nil {
		socket.Close()
		return nil
	}
	err = &imapclient.NetworkError{Op: "dial", Err: err}
	s.failed.Add(1)
	if dialer.Observe != nil {
		dialer.Observe(dialer.Addr).Connected(err)
	}
	return s.noteConnect(ctx, err)
}
