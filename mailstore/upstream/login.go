package upstream

import (
	"context"
	"errors"
	"fmt"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// A RoutedLogin is a login whose account and server the caller has decided.
type RoutedLogin struct {
	Upstream string // ServerOptions.Name
	Name     string // the normalised login name, which ServerOptions.Serves has accepted
	User     string // the normalised name of the user whose mail is wanted
	Account  string // the IDs of the account and its mailboxes are derived from it
	// Login has the credentials. Auth is the client's own, also with Verified. LogIn sets Fence.
	pool.Login
	// Place is the user's server; nil: the server of Options.Dialer. Other servers need
	// ServerOptions.ManyServers. LogIn ignores Place.Auth, and always takes over Place.Release.
	Place *Place
}

// ErrMoved means that the user has left a server during the login. The caller must find the user's
// server again.
var ErrMoved = errors.New("the user has left the server during the login")

// LogIn lets the user's server verify a login, and opens the account until EndLogin. The error is
// ErrMoved, or one of Verify.
func (s *Store) LogIn(ctx context.Context, l RoutedLogin) (u mailbox.User, err error) {
	err = s.atServer(ctx, &l, func(ctx context.Context, sv *server, af *affinity) error {
		if u, err = s.logInAt(ctx, sv, af, &l); err == nil && af != nil && af.leaving.Load() {
			s.EndLogin(u.Account)
			u, err = mailbox.User{}, ErrMoved
		}
		return err
	})
	return u, err
}

// atServer keeps the user on the server of a login while it calls f. The affinity is nil if the
// upstream has only one server.
func (s *Store) atServer(ctx context.Context, l *RoutedLogin, f func(context.Context, *server, *affinity) error) error {
	var p Place
	if l.Place != nil {
		p = *l.Place
	}
	sv := s.serverNamed(l.Upstream)
	switch {
	case sv == nil, sv.placed == nil && p.Address != "":
		p.release()
		return unavailable(errors.New("the upstream has changed during the login"))
	case sv.placed == nil:
		p.release()
		return f(ctx, sv, nil)
	}
	if err := sv.placed.complete(&p); err != nil {
		return err
	}
	entering, stop := sv.placed.loginTimeout(ctx)
	af, err := s.attach(entering, sv.placed, l.User, p)
	stop()
	if err != nil {
		return err
	}
	defer af.done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(af.allowed, cancel)()
	if af.place.Held != nil {
		l.Fence = af
	}
	if err = f(ctx, sv, af); err != nil && (af.allowed.Err() != nil || af.Held() != nil) {
		return ErrMoved
	}
	return err
}

// poolOf returns the server of af or, if af is nil, the only server of sv.
func (sv *server) poolOf(af *affinity) *pool.Server {
	if af != nil {
		return af.server.Server
	}
	return sv.Server
}

// logInAt logs in, and opens the account.
func (s *Store) logInAt(ctx context.Context, sv *server, af *affinity, l *RoutedLogin) (mailbox.User, error) {
	a, err := sv.poolOf(af).Login(ctx, l.Account, l.Login)
	if err != nil && l.Verified && conn.LoginRefused(err) {
		return mailbox.User{}, unavailable(fmt.Errorf("the server refuses the credentials from the lookup: %v", err))
	} else if err != nil {
		return mailbox.User{}, refusal(err)
	}
	if af != nil {
		if af.hold(a); af.allowed.Err() != nil { // evict may not have seen the account
			a.Close()
		}
	}
	u := mailbox.User{Name: l.User, Account: AccountID(sv.o.Name, l.Account), Credential: a.Credential(l.Auth)}
	if u.Credential == nil {
		a.Release()
		return mailbox.User{}, unavailable(errAccountClosed)
	}
	if err := s.beginLogin(ctx, sv, af, l, a); err != nil {
		return mailbox.User{}, err
	}
	return u, nil
}

// Refused reports that a lookup has refused a login. If clients have logged in with the same
// credentials, these are verified again. Only Upstream, Account and Auth of l count.
func (s *Store) Refused(l RoutedLogin) {
	if acc := s.account(AccountID(l.Upstream, l.Account)); acc != nil {
		acc.OnRefused(l.Auth)
	}
}

// locateAndLogIn logs in to the server that Locate names. route returns the login for a place.
func (s *Store) locateAndLogIn(ctx context.Context, of *placedServers, q Question, route func(*Place) RoutedLogin) (mailbox.User, error) {
	var failure error // at the place tried
	var tried Place
	for range 8 {
		p, err := of.locate(ctx, q)
		if isRefusal(err) {
			s.Refused(route(nil))
		}
		if err != nil {
			return mailbox.User{}, err
		}
		if failure != nil && p.sameServer(&tried) {
			p.release()
			return mailbox.User{}, failure
		}
		l := route(&p)
		l.Verifier = &locateVerifier{of, q}
		u, err := s.LogIn(ctx, l)
		switch {
		case errors.Is(err, ErrMoved):
		case err != nil && !q.Fresh && (errors.Is(err, ErrCredentials) || !of.reachable(p.endpoint())): // the user may have another server
			q.Fresh, failure, tried = true, err, p
		default:
			return u, err
		}
	}
	return mailbox.User{}, unavailable(errors.New("the lookup names another server for this user again and again"))
}

// A locateVerifier asks Locate again for an earlier login. It implements pool.Verifier.
type locateVerifier struct {
	of       *placedServers
	question Question
}

func (v *locateVerifier) Accepts(ctx context.Context) (bool, error) {
	q := v.question
	q.Fresh = true
	p, err := v.of.locate(ctx, q)
	if isRefusal(err) {
		return false, nil
	}
	if err == nil {
		p.release()
	}
	return true, err
}
