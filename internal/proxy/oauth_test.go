package proxy

import (
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

// Without the mark of package auth, no login gets the tokens, whatever an Authenticator has decided.
func TestGrantNeedsVerifiedAppPassword(t *testing.T) {
	const bridge = "address = '127.0.0.1'\nlogin = 'oauth'\noauth = { provider = 'openid', issuer = 'http://127.0.0.1:1', client_id = 'id' }\n"
	route := func(p *testProxy, l Login) (*Route, error) {
		l.Name, l.Protocol = "ada*root@example.org", auth.ProtocolIMAP
		return p.Route(t.Context(), l)
	}
	password := Login{Password: "abcd abcd abcd abcd abcd"}
	token := Login{Mechanism: auth.XOAuth2, Token: "own"}

	p := start(t, bridge, nil)
	for _, l := range []Login{password, token, {}} {
		if _, err := route(p, l); !errors.Is(err, auth.ErrCredentials) {
			t.Errorf("%q: %v", l.Mechanism, err)
		}
	}
	r, err := route(p, Login{noCredentials: true})
	if err != nil || r.Own.Source() == nil || r.LoginName != "ada*root@example.org" {
		t.Errorf("a watch: %+v, %v", r, err)
	}

	p = start(t, bridge+"tokens = ['xoauth2']", nil)
	r, err = route(p, token)
	if err != nil || r.Own.Source() != nil || r.Verified {
		t.Errorf("an allowed token of the client: %+v, %v", r, err)
	}
	if _, err := route(p, password); !errors.Is(err, auth.ErrCredentials) {
		t.Error(err)
	}
}

func TestNewClientSecretEndsNoClient(t *testing.T) {
	u := config.DefaultUpstream()
	before := revision(u)
	u.OAuth.ClientSecret = "new"
	if revision(u) != before {
		t.Error("the revision has changed")
	}
}

func TestNoDeliveryToTheRecordOfABridgedUser(t *testing.T) {
	p := New(Options{Config: config.Default})
	_, hash := auth.OAuthBridge.NewPassword()
	bridged, local := mailbox.AppPassword{Hash: hash}, mailbox.AppPassword{Hash: "0123"}
	for i, u := range []mailbox.User{
		{AppPasswords: []mailbox.AppPassword{bridged}},
		{AppPasswords: []mailbox.AppPassword{bridged}, Password: "hash"},
		{AppPasswords: []mailbox.AppPassword{bridged, local}},
		{},
	} {
		if err := p.RefuseElsewhere("ada", u, nil); isUnavailable(err) != (i == 0) {
			t.Errorf("%+v: %v", u, err)
		}
	}
}
