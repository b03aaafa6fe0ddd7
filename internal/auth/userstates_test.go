package auth

import (
	"errors"
	"slices"
	"testing"

	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/mailbox"
)

// A loginLab has the user alice with all kinds of credentials, and the administrator root.
type loginLab struct {
	*testServer
	t           *testing.T
	appPassword string
}

func newLoginLab(t *testing.T) loginLab {
	s := newSCRAMServer(t, func(o *Options) {
		o.Tokens = fakeTokens{}
		o.AdminLogin = true
		o.Throttle.Disabled = true
	})
	if _, err := s.Add(t.Context(), NewUser{Name: "root", Password: "secret", Admin: true}); err != nil {
		t.Fatal(err)
	}
	appPassword, err := s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: "phone"})
	if err != nil {
		t.Fatal(err)
	}
	return loginLab{testServer: s, t: t, appPassword: appPassword}
}

func (l loginLab) present(c Credentials) error {
	_, err := l.Authenticate(l.t.Context(), testRemote, c)
	return err
}

// loginMethods open alice's account with valid credentials.
var loginMethods = map[string]func(loginLab) error{
	"password":     func(l loginLab) error { return l.present(Credentials{User: "alice", Password: scramPassword}) },
	"alias":        func(l loginLab) error { return l.present(Credentials{User: "al", Password: scramPassword}) },
	"app password": func(l loginLab) error { return l.present(Credentials{User: "alice", Password: l.appPassword}) },
	OAuthBearer:    func(l loginLab) error { return l.present(Credentials{Token: "for:alice", Mechanism: OAuthBearer}) },
	XOAuth2: func(l loginLab) error {
		return l.present(Credentials{User: "alice", Token: "for:alice", Mechanism: XOAuth2})
	},
	SCRAM: func(l loginLab) error {
		return talk(l.t, l.testServer, SCRAM, Exchange{}, scramClient(l.t, "alice", scramPassword, "").NewConversation())
	},
	sasl.External: func(l loginLab) error {
		server, _ := Exchange{Login: l.present, Certified: "alice"}.Server(sasl.External)
		_, _, err := server.Next([]byte{})
		return err
	},
	"administrator": func(l loginLab) error {
		return l.present(Credentials{User: "root", Identity: "alice", Password: "secret"})
	},
}

func TestEveryLoginMethodInEveryUserState(t *testing.T) {
	withoutPassword := []string{"app password", OAuthBearer, XOAuth2, sasl.External, "administrator"}
	states := map[string]struct {
		change   func(*mailbox.User)
		admitted []string
	}{
		"disabled":    {change: func(u *mailbox.User) { u.Disabled = true }},
		"removed":     {change: func(u *mailbox.User) { *u = mailbox.User{} }},
		"locked":      {func(u *mailbox.User) { u.Password = mailbox.LockMark + u.Password }, []string{"administrator"}},
		"no password": {func(u *mailbox.User) { u.Password = "" }, withoutPassword},
		"app password revoked": {
			func(u *mailbox.User) { u.AppPasswords = nil },
			[]string{"password", "alias", SCRAM, OAuthBearer, XOAuth2, sasl.External, "administrator"},
		},
	}
	for name, state := range states {
		t.Run(name, func(t *testing.T) {
			l := newLoginLab(t)
			for method, logIn := range loginMethods { // this also fills the caches
				if err := logIn(l); err != nil {
					t.Fatalf("%s, while the user is active: %v", method, err)
				}
			}
			alice := l.store.users[l.alice.Name]
			state.change(&alice)
			l.store.users[l.alice.Name] = alice
			l.Forget(l.alice.Account)

			for method, logIn := range loginMethods {
				err := logIn(l)
				refused := errors.Is(err, ErrCredentials) || errors.Is(err, ErrDisabled) || errors.Is(err, errMayNotAct)
				admit := slices.Contains(state.admitted, method)
				if admit && err != nil || !admit && !refused {
					t.Errorf("%s: error %v, want admission: %v", method, err, admit)
				}
			}
		})
	}
}
