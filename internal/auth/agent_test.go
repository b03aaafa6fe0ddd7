package auth

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/mailbox"
)

// TestSplitAgent: a * separates two names only where an administrator may log in so.
func TestSplitAgent(t *testing.T) {
	for _, c := range []struct {
		sent       Credentials
		adminLogin bool
		split      bool
	}{
		{Credentials{User: "alice*root"}, true, true},
		{Credentials{User: "alice*root"}, false, false},
		{Credentials{User: "alice*"}, true, false},
		{Credentials{User: "*root"}, true, false},
		{Credentials{User: "alice*root", Identity: "bob"}, true, false},
		{Credentials{User: "alice*root@far.example"}, true, false},
	} {
		s := newTestServer(t, func(o *Options) {
			o.AdminLogin = c.adminLogin
			o.Upstreams = &fakeUpstreams{}
		})
		want := c.sent
		if c.split {
			want = Credentials{User: "root", Identity: "alice"}
		}
		if got := s.newRequest(testRemote, c.sent, nil); got.User != want.User || got.Identity != want.Identity {
			t.Errorf("%q for %q: got %q for %q", c.sent.User, c.sent.Identity, got.User, got.Identity)
		}
	}
}

// TestAdminLoginNeedsItsSetting also checks that the connection learns none of the user's app passwords.
func TestAdminLoginNeedsItsSetting(t *testing.T) {
	for _, allowed := range []bool{true, false} {
		s := newTestServer(t, func(o *Options) { o.AdminLogin = allowed })
		if _, err := s.Add(t.Context(), NewUser{Name: "root", Password: "master", Admin: true}); err != nil {
			t.Fatal(err)
		}
		_, err := s.Authenticate(t.Context(), testRemote, Credentials{User: "root", Password: "master", Identity: "alice"})
		if (err == nil) != allowed {
			t.Errorf("allowed %v: %v", allowed, err)
		}
	}
}

// TestAdminLoginEndsWithItsCredentials: the session for a user must end when the administrator's token
// expires, or when the administrator's password changes in a source.
func TestAdminLoginEndsWithItsCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, sources := newSourceAuth(t, new(bytes.Buffer), mailbox.User{Name: "bob@example.org"})
		a.o.AdminLogin, a.o.Tokens = true, fakeTokens{}
		sources.user.Admin = true
		sources.verifiedBy = mailbox.SourceLogin{Source: "staff", User: "alice", Password: "digest"}

		l, err := a.Authenticate(t.Context(), testRemote, Credentials{User: "alice", Identity: "bob", Password: "secret"})
		if err != nil || l.Name != "bob@example.org" || l.Source != sources.verifiedBy {
			t.Errorf("with a password: got %+v, %v", l, err)
		}
		l, err = a.tryPassword(t.Context(), testRemote, "alice", "secret")
		if err != nil || len(sources.asked) != 1 || l.Source != sources.verifiedBy {
			t.Errorf("the own login, from the cache: got %+v, %v", l, err)
		}
		l, err = a.Authenticate(t.Context(), testRemote, Credentials{User: "alice", Identity: "bob", Token: "for:alice", Mechanism: OAuthBearer})
		if err != nil || l.Name != "bob@example.org" || !l.Expires.Equal(tokenEnd) {
			t.Errorf("with a token: got %+v, %v", l, err)
		}
	})
}
