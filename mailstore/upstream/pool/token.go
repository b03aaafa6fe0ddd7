package pool

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// Credentials from conn.Renewing outlive their access tokens, and so do their clients. Microsoft
// ends a connection when its token expires, and a command that meets this end has an unknown
// outcome. So the pool replaces connections when there is a newer token. While there is none, they
// stay, and get a NOOP before each use.

// renewRetry is the least time between two attempts to get a newer token.
const renewRetry = time.Second

// connect makes a connection and logs in to the account with this name, for the client of l.
// additional is as in roomPolicy.
func (s *Server) connect(ctx context.Context, name string, auth conn.Auth, l *Login, additional bool) (c *conn.Conn, err error) {
	source := auth.Source()
	if source == nil {
		return s.connectOnce(ctx, name, auth, l, additional)
	}
	err = source.Use(ctx, func(token conn.Token) (refused bool, err error) {
		c, err = s.connectOnce(ctx, name, auth.WithToken(token), l, additional)
		if !isPermanent(err) && !conn.LoginRefused(err) {
			return false, err
		}
		if answer, ok := errors.AsType[*conn.StatusError](err); ok {
			return true, answer
		}
		return false, unavailable(loginAnswer(err)) // a BYE is no verdict on the token
	})
	if mailbox.KindOf(err) == mailbox.NoPerm {
		return nil, &permanentRefusal{err}
	}
	return c, err
}

// tokenDue reports whether c has logged in with a token that is about to expire, or has expired.
func (c *connection) tokenDue() bool {
	return !c.TokenRenewAt.IsZero() && !time.Now().Before(c.TokenRenewAt)
}

// nextRenewal returns when renewToken is due, or false if it is not needed. account.mu is held.
func (cr *Credential) nextRenewal() (due time.Time, ok bool) {
	if len(cr.holders) == 0 {
		return due, false
	}
	for _, c := range cr.account.connections {
		if c.credential != cr || !c.reusable() || c.TokenRenewAt.IsZero() {
			continue
		}
		if !ok || c.TokenRenewAt.Before(due) {
			due, ok = c.TokenRenewAt, true
		}
	}
	return due, ok
}

// renewToken replaces the connections of cr if their source has a newer token. If it will have
// none, the clients end.
func (cr *Credential) renewToken(ctx context.Context, source conn.TokenSource) {
	token, err := source.Token(ctx)
	if mailbox.KindOf(err) == mailbox.NoPerm {
		cr.revoke(&permanentRefusal{err})
		return
	}
	if err != nil || !time.Now().Before(token.RenewAt) {
		return
	}
	a := cr.account
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.connections {
		if c.credential != cr || !c.tokenDue() {
			continue
		}
		c.outdated = true
		if c.watches() { // it might hear nothing after the expiry
			c.lease.preempt()
		}
	}
	a.closeIdle(func(c *connection) bool { return c.outdated })
}

// Outdated reports whether a watcher was preempted because there is a newer token. It can get
// another connection at once.
func (l *Lease) Outdated() bool {
	l.account.mu.Lock()
	defer l.account.mu.Unlock()
	return l.connection.outdated && l.isPreempted()
}

// reasonFor returns the words for the clients of a refused credential.
func reasonFor(refusal error) *mailbox.Error {
	why, ok := errors.AsType[*mailbox.Error](refusal)
	if ok && why.Kind == mailbox.NoPerm { // from a TokenSource
		return why
	}
	return errRefused
}

// siblingReason is reasonFor for the clients with the same credentials at other addresses. The
// verdict of a TokenSource holds for them too.
func siblingReason(l Login, refusal error) *mailbox.Error {
	if l.Auth.Source() != nil {
		return reasonFor(refusal)
	}
	return errUnconfirmed
}
