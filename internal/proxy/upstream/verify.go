// Only other programs use this file: imapd never calls Store.Verify, and never sets ServerOptions.Locate. It finds
// the server in internal/proxy, which also has lookups and pools. Both apply the rules of
// internal/proxy/loginroute, and then call LogIn.

package upstream

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/mailbox"
)

// Credentials are a client's credentials. The type has the same fields as the one in package auth,
// which this package may not import.
type Credentials struct {
	Identity         string // authorization identity: the user to act for; empty: User
	User             string // as written by the client; Verify uses the normalised name
	Password         string
	Token, Mechanism string // for OAUTHBEARER and XOAUTH2, instead of a password
}

// String hides the credentials, so that they are never logged by mistake.
func (Credentials) String() string { return "(credentials)" }

// GoString hides the credentials too.
func (Credentials) GoString() string { return "upstream.Credentials{}" }

// A Question asks for the server of a user who logs in.
type Question struct {
	User string // normalised; the user whose mail is wanted
	// Password is the user's own. It is empty for tokens, and if somebody else acts for the user.
	Password string
	Remote   netip.Addr // of the client
	// Fresh says that the answer must not come from a cache: the server of the last answer has refused
	// the login, perhaps because the user has moved.
	Fresh bool
	// Delivery means that nobody logs in: only the server matters, not the credentials for it.
	Delivery bool
}

// String hides the password, so that it is never logged by mistake.
func (Question) String() string { return "(question)" }

// GoString hides the password too.
func (Question) GoString() string { return "upstream.Question{}" }

// Verify asks the user's server to verify the credentials of a client at remote. name is the
// normalised user name. On success Verify keeps the credentials in memory until EndLogin.
//
// The error is ErrCredentials, ErrDisabled or ErrExpired if the server refuses the login. It has
// the kind NoPerm if the user may not act for the identity, and Unavailable, Limit or InUse if the
// credentials were not checked.
//
// Verify is for programs that use a Store directly.
func (s *Store) Verify(ctx context.Context, remote netip.Addr, name string, c Credentials) (mailbox.User, error) {
	sv := s.serverOf(name)
	if sv == nil {
		return mailbox.User{}, ErrCredentials
	}
	client := loginroute.Client{
		Name:      name,
		Written:   c.User,
		Identity:  c.Identity,
		Password:  c.Password,
		Token:     c.Token,
		Mechanism: c.Mechanism,
		Remote:    remote,
	}
	var user mailbox.User
	router := loginroute.Router[locatedLogin]{
		Find: func(fresh bool) (locatedLogin, error) {
			l, err := sv.route(ctx, client, routeOptions{fresh: fresh})
			if isRefusal(err) {
				s.Refused(l.RoutedLogin)
			}
			return l, err
		},
		Connect: func(l locatedLogin) (err error) {
			user, err = s.LogIn(ctx, l.RoutedLogin)
			return err
		},
		MayHaveMoved: func(l locatedLogin, err error) bool {
			return l.Place != nil && (errors.Is(err, ErrCredentials) || !sv.placed.reachable(l.Place.endpoint()))
		},
	}
	_, err := router.Follow()
	return user, err
}

// A locatedLogin is a login of Verify. It implements loginroute.Route.
type locatedLogin struct{ RoutedLogin }

func (l locatedLogin) SameAs(other locatedLogin) bool { return l.Place.sameServer(other.Place) }

func (l locatedLogin) Release() {
	if l.Place != nil {
		l.Place.release()
	}
}

// rules returns the options that concern logins.
func (sv *server) rules() loginroute.Rules {
	r := loginroute.Rules{Identities: sv.o.Identities, StripDomain: sv.o.StripDomain, ManyServers: sv.o.Locate != nil}
	if sv.o.Master != nil {
		r.Master = sv.o.Master.Auth
	}
	return r
}

type routeOptions struct {
	fresh bool // see Question.Fresh
}

// route returns the login of a client. If Locate refuses it, the result still names the account and
// has the client's credentials.
func (sv *server) route(ctx context.Context, client loginroute.Client, o routeOptions) (locatedLogin, error) {
	a, err := sv.rules().Begin(client)
	if errors.Is(err, loginroute.ErrInvalid) {
		err = ErrCredentials
	}
	if err != nil {
		return locatedLogin{}, err
	}
	var place *Place
	if sv.o.Locate != nil {
		place, err = sv.lookUp(ctx, a, client, o.fresh) // err is returned with the login, below
	}
	if a.Complete() != nil {
		if place != nil {
			place.release()
		}
		return locatedLogin{}, ErrCredentials
	}
	l := RoutedLogin{Upstream: sv.o.Name, Name: a.Name, User: a.Name, Account: a.StoreName, Login: a.Login(), Place: place}
	if place != nil {
		l.Verifier = &locateVerifier{sv, client}
	}
	return locatedLogin{l}, err
}

// lookUp asks Locate for the place of an account, and adds the answer to it.
func (sv *server) lookUp(ctx context.Context, a *loginroute.Account, client loginroute.Client, fresh bool) (*Place, error) {
	q := Question{User: a.Name, Remote: client.Remote, Fresh: fresh}
	if !a.Acting {
		q.Password = client.Password
	}
	place, err := sv.placed.locate(ctx, q)
	if err != nil {
		return nil, err
	}
	if place.Auth != nil && a.Acting {
		// Locate verifies the passwords of this server, which may accept any.
		q.User, q.Password = client.Name, client.Password
		if err := sv.verifyAgent(ctx, q); err != nil {
			place.release()
			return nil, err
		}
	}
	a.ServerUser = place.User
	if place.Auth != nil {
		a.Verified = true
		a.LookupAuth = func(string) imapclient.Auth { return *place.Auth }
	}
	return &place, nil
}

// verifyAgent returns nil if Locate verifies the password of a user who acts for another one.
func (sv *server) verifyAgent(ctx context.Context, q Question) error {
	if q.Password == "" {
		return ErrCredentials
	}
	place, err := sv.placed.locate(ctx, q)
	if err != nil {
		return err
	}
	place.release()
	if place.Auth == nil {
		return ErrCredentials
	}
	return nil
}

// A locateVerifier asks Locate again for an earlier login. It implements connpool.Verifier.
type locateVerifier struct {
	server *server
	client loginroute.Client
}

func (v *locateVerifier) Accepts(ctx context.Context) (bool, error) {
	l, err := v.server.route(ctx, v.client, routeOptions{fresh: true})
	if isRefusal(err) {
		return false, nil
	}
	l.Release()
	return err == nil, err
}

// locate asks for the place of a user.
func (s *placedServers) locate(ctx context.Context, q Question) (Place, error) {
	if s.o.Locate == nil {
		return Place{}, unavailable(errors.New("the [[upstream]] has no lookup"))
	}
	ctx, cancel := s.loginTimeout(ctx)
	defer cancel()
	p, err := s.o.Locate(ctx, q)
	switch {
	case err == nil:
		err = s.complete(&p)
		return p, err
	case isRefusal(err):
		return p, err
	}
	p.release()
	return p, unavailable(fmt.Errorf("find the user's server: %w", err))
}

// visit finds the user's place and returns the affinity to it, with one more use.
func (s *Store) visit(ctx context.Context, of *placedServers, q Question) (*affinity, error) {
	ctx, cancel := of.loginTimeout(ctx)
	defer cancel()
	for {
		p, err := of.locate(ctx, q)
		if err != nil {
			return nil, err
		}
		if af, err := s.attach(ctx, of, q.User, p); !errors.Is(err, ErrMoved) {
			return af, err
		}
	}
}

// reachable reports whether this node can reach a server, as far as it knows.
func (s *placedServers) reachable(at endpoint) bool {
	s.mu.Lock()
	p := s.all[at]
	s.mu.Unlock()
	return p == nil || p.Reachable()
}

// isRefusal reports whether err is a permanent refusal of a login.
func isRefusal(err error) bool {
	return errors.Is(err, ErrCredentials) || errors.Is(err, ErrDisabled) || errors.Is(err, ErrExpired)
}
