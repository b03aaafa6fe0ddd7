package upstream

import (
	"context"
	"errors"
	"fmt"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/mailbox"
)

// A RoutedLogin is a login whose account and server the caller has decided.
type RoutedLogin struct {
	Upstream string // ServerOptions.Name
	Name     string // the normalised login name, which ServerOptions.Serves has accepted
	User     string // the normalised name of the user whose mail is wanted
	Account  string // the IDs of the account and its mailboxes are derived from it
	// Login has the credentials. Auth is the client's own, also with Verified. LogIn sets Fence.
	connpool.Login
	// Place is the user's server; nil: the server of Options.Dialer. Other servers need
	// ServerOptions.ManyServers. LogIn always takes over Place.Release.
	Place *Place
}

// ErrMoved means that the user has left a server during the login. The caller must find the user's
// server again.
var ErrMoved = loginroute.ErrMoved

// LogIn lets the user's server verify a login, and opens the account until EndLogin.
//
// The error wraps ErrCredentials, ErrDisabled or ErrExpired if the server refuses the login. Its method
// ServerText then has an answer that the client must not get. The error has the kind NoPerm if the user may
// not act for the account's user, and Unavailable, Limit or InUse if the credentials were not checked. It
// may also be ErrMoved.
func (s *Store) LogIn(ctx context.Context, l RoutedLogin) (u auth.Login, err error) {
	err = s.atServer(ctx, &l, func(ctx context.Context, sv *server, af *affinity) error {
		u, err = s.logInAt(ctx, sv, af, &l)
		if err == nil && af != nil && !af.admits() {
			s.EndLogin(u.Account)
			u, err = auth.Login{}, ErrMoved
		}
		return err
	})
	return u, err
}

// atServer keeps the user on the server of a login while it calls f. The affinity is nil if the
// backend has only one server.
func (s *Store) atServer(ctx context.Context, l *RoutedLogin, f func(context.Context, *server, *affinity) error) error {
	var p Place
	if l.Place != nil {
		p = *l.Place
	}
	sv := s.serverNamed(l.Upstream)
	switch {
	case sv == nil, sv.placed == nil && p.Address != "":
		p.release()
		return unavailable(errors.New("the backend has changed during the login"))
	case sv.placed == nil:
		p.release()
		return f(ctx, sv, nil)
	}
	if err := sv.placed.complete(&p); err != nil {
		return err
	}
	id := AccountID(sv.o.Name, l.Account)
	entering, stop := sv.placed.loginTimeout(ctx)
	if m := s.suspendedRelocation(id); m != nil {
		defer stop()
		p.release()
		return m.await(entering)
	}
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
	err = f(ctx, sv, af)
	if err != nil && (af.allowed.Err() != nil || af.Held() != nil) {
		return ErrMoved
	}
	overtakenByRelocation := errors.Is(err, errEvicted) || errors.Is(err, errAccountClosed)
	if overtakenByRelocation && af.place.Relocator != nil {
		return ErrMoved
	}
	return err
}

// poolOf returns the server of af or, if af is nil, the only server of sv.
func (sv *server) poolOf(af *affinity) *connpool.Server {
	if af != nil {
		return af.server.Server
	}
	return sv.Server
}

// logInAt logs in, and opens the account.
func (s *Store) logInAt(ctx context.Context, sv *server, af *affinity, l *RoutedLogin) (auth.Login, error) {
	a, err := sv.poolOf(af).Login(ctx, l.Account, l.Login)
	if err != nil && l.Verified && imapclient.LoginRefused(err) {
		return auth.Login{}, unavailable(fmt.Errorf("%w: %v", loginroute.ErrLookupCredentials, err))
	}
	if err != nil {
		return auth.Login{}, loginRefusal(err)
	}
	if af != nil {
		af.keepFor(a)
		if af.allowed.Err() != nil { // evict may not have seen the account
			a.Close()
		}
	}
	cr := a.CredentialOf(l.Login)
	if cr == nil {
		a.Release()
		return auth.Login{}, unavailable(errAccountClosed)
	}
	if err := s.beginLogin(ctx, sv, af, l, a, cr); err != nil {
		return auth.Login{}, err
	}
	return auth.NewBackendLogin(l.User, AccountID(sv.o.Name, l.Account), cr), nil
}

// Revoke ends the clients and the connections of an account, if it is open.
func (s *Store) Revoke(account mailbox.AccountID, why *mailbox.Error) {
	if acc := s.account(account); acc != nil {
		acc.Revoke(why)
	}
}

// Refused reports that a lookup has refused a login. Clients with the same credentials continue, but
// further ones are not admitted without the server. Only Upstream, Account and Auth of l count.
func (s *Store) Refused(l RoutedLogin) {
	if acc := s.account(AccountID(l.Upstream, l.Account)); acc != nil {
		acc.OnRefused(l.Auth)
	}
}
