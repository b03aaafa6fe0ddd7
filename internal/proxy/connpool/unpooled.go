package connpool

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// ConnectClient makes the connection of a relayed client, within the limits of logins. It belongs to
// no account, and Options.Prepare does not run on it. The caller must close it. The errors are those
// of Login.
func (s *Server) ConnectClient(ctx context.Context, name string, l Login) (c *conn.Conn, err error) {
	at := &attempt{account: name, auth: l.own(), login: l, evict: scheduler.LastCommand}
	source := at.auth.Source()
	if source == nil {
		return s.connectUnprepared(ctx, at, at.auth)
	}
	err = source.Use(ctx, func(token conn.Token) (refused bool, err error) {
		c, err = s.connectUnprepared(ctx, at, at.auth.WithToken(token))
		if answer, ok := errors.AsType[*conn.StatusError](err); ok && conn.LoginRefused(err) {
			return true, answer
		}
		return false, err
	})
	return c, err
}

// connectUnprepared is one attempt of ConnectClient.
func (s *Server) connectUnprepared(ctx context.Context, at *attempt, auth conn.Auth) (*conn.Conn, error) {
	turn, err := s.awaitTurn(ctx, at)
	if err != nil {
		s.turnedAway.Add(1)
		return nil, err
	}
	c, greeted, err := s.dial(ctx, at, auth, turn)
	fenced := err != nil && at.login.Fence != nil && at.login.Fence.Held() != nil
	s.finishLogin(turn, outcomeOf(err, !fenced && serverDown(ctx, greeted, err)), err)
	switch {
	case err == nil:
		s.opened.Add(1)
		s.decide(func(b *scheduler.Backend, _ time.Time) { b.LoginSucceeded() })
		return c, nil
	case conn.LoginRefused(err):
		s.refused.Add(1)
		return nil, err
	}
	s.failed.Add(1)
	return nil, unavailable(err)
}

// HoldAccount returns the account with this name, which may have no credentials. It stands for a
// connection of ConnectClient, see Account.OnEnd. The caller must call Release on the account.
func (s *Server) HoldAccount(name string) (*Account, error) {
	a := s.holdOrAdd(name)
	if a == nil {
		return nil, unavailable(ErrClosed)
	}
	return a, nil
}
