package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// fakeUpstreams serve all users of far.example.
type fakeUpstreams struct {
	err     error
	asked   []Credentials
	names   []string
	account mailbox.AccountID
}

func (f *fakeUpstreams) Serves(name string) bool { return strings.HasSuffix(name, "@far.example") }
func (f *fakeUpstreams) Mechanisms() []string    { return []string{XOAuth2} }

func (f *fakeUpstreams) Verify(_ context.Context, _ netip.Addr, name string, c Credentials) (Login, error) {
	f.asked, f.names = append(f.asked, c), append(f.names, name)
	if f.err != nil {
		return Login{}, f.err
	}
	return NewBackendLogin(name, f.account, nil), nil
}

func newUpstreamAuth(t *testing.T, log *bytes.Buffer) (*Authenticator, *fakeUpstreams, *fakeStore) {
	up, store := &fakeUpstreams{account: mailbox.NewAccountID()}, &fakeStore{users: map[string]mailbox.User{}}
	return New(Options{Users: store, Names: newTestNames(t), Hasher: newTestHasher(t), Upstreams: up, Log: zerolog.New(log)}), up, store
}

// TestUpstreamLogin: a backend verifies each login of its own users with the client's
// credentials. It never verifies other users.
func TestUpstreamLogin(t *testing.T) {
	var log bytes.Buffer
	a, up, store := newUpstreamAuth(t, &log)
	for _, c := range []Credentials{
		{User: "Bob@far.example", Password: "one"},
		{User: "Bob@far.example", Password: "one"}, // the login is not cached
		{User: "bob@far.example", Token: "two", Mechanism: XOAuth2},
		{User: "bob@far.example", Password: "one", Identity: "carol@far.example"},
		{User: "bob@far.example", Password: strings.Repeat("x", 2*MaxPasswordLen)}, // the backend has limits of its own
	} {
		up.asked = nil
		u, err := a.Authenticate(t.Context(), testRemote, c)
		if err != nil || u.Account != up.account || u.Name != "bob@far.example" {
			t.Fatalf("%q: %v, %v", c.User, u, err)
		}
		if !slices.Equal(up.asked, []Credentials{c}) {
			t.Errorf("the upstream was asked %d times, or for something else", len(up.asked))
		}
	}
	if store.count() != 0 {
		t.Error("the store was asked for an upstream's user")
	}
	for written, want := range map[string]string{"": "", "BOB@far.example": "bob@far.example", "no name": "no name"} {
		up.asked = nil
		if _, err := a.Authenticate(t.Context(), testRemote, Credentials{User: "Bob@far.example", Password: "one", Identity: written}); err != nil || up.asked[0].Identity != want {
			t.Errorf("identity %q: asked for %q, %v", written, up.asked[0].Identity, err)
		}
	}
	up.asked = nil
	for _, c := range []Credentials{{User: "alice", Password: "x"}, {User: "alice", Token: "x", Mechanism: XOAuth2}, {User: "", Password: "x"}} {
		if _, err := a.Authenticate(t.Context(), netip.Addr{}, c); !errors.Is(err, ErrCredentials) {
			t.Errorf("%q: %v", c.User, err)
		}
	}
	if len(up.asked) != 0 {
		t.Error("the upstream was asked for somebody else's user")
	}
	if got := a.Mechanisms(); !slices.Equal(got, []string{"PLAIN", "LOGIN", "XOAUTH2"}) {
		t.Error(got)
	}
}

// TestTokenIsNoPassword: the cached password of a local user is not accepted as a token.
func TestTokenIsNoPassword(t *testing.T) {
	s := newTestServer(t, nil)
	for _, c := range []struct {
		Credentials
		want error
	}{
		{Credentials{User: "alice", Password: "secret"}, nil},
		{Credentials{User: "alice", Token: "secret", Mechanism: OAuthBearer}, ErrCredentials},
	} {
		if _, err := s.Authenticate(t.Context(), testRemote, c.Credentials); !errors.Is(err, c.want) {
			t.Errorf("%v, want %v", err, c.want)
		}
	}
}

// TestUpstreamRefuses: if a backend refuses a login, this counts as a failure only if the
// credentials were wrong.
func TestUpstreamRefuses(t *testing.T) {
	for _, c := range []struct {
		err    error
		counts bool   // counts against the user
		log    string // message in the log; empty: none
	}{
		{ErrCredentials, true, "authentication failed"},
		{ErrDisabled, false, "login of a disabled user"},
		{ErrExpired, false, "login with an expired password"},
		{&mailbox.Error{Kind: mailbox.Unavailable, Op: "login"}, false, ""},
		{&mailbox.Error{Kind: mailbox.NoPerm, Op: "login"}, false, ""},
		{&mailbox.Error{Kind: mailbox.Limit, Op: "login"}, false, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			a, up, _ := newUpstreamAuth(t, &log)
			up.err = c.err
			start := time.Now()
			for i := range 4 {
				shown := Credentials{User: "bob@far.example", Password: fmt.Sprint("geheim", i)}
				if _, err := a.Authenticate(t.Context(), testRemote, shown); !errors.Is(err, c.err) {
					t.Errorf("%v became %v", c.err, err)
				}
			}
			if waited := time.Since(start) > 0; waited != c.counts {
				t.Errorf("%v: waited %v", c.err, time.Since(start))
			}
			if c.log == "" && log.Len() > 0 || !strings.Contains(log.String(), c.log) {
				t.Errorf("%v: logged %q", c.err, log.String())
			}
			if strings.Contains(log.String(), "geheim") {
				t.Errorf("a password is in the log: %s", log.String())
			}
		})
	}
}

func TestCredentialsSayNothing(t *testing.T) {
	c := Credentials{User: "bob", Password: "geheim", Token: "geheim"}
	if s := fmt.Sprintf("%v %+v %#v %s", c, c, c, &c); strings.Contains(s, "geheim") {
		t.Error(s)
	}
}

// TestIdentityWithCertificate: no backend checks such a login, so its identity must not be ignored.
func TestIdentityWithCertificate(t *testing.T) {
	const bob = "bob@far.example"
	a, _, store := newUpstreamAuth(t, new(bytes.Buffer))
	store.users[bob] = mailbox.User{Name: bob, Account: mailbox.NewAccountID()}
	c := Credentials{User: bob, Identity: "carol@far.example", Mechanism: "EXTERNAL", Proof: &Proof{certified: true}}
	if u, err := a.Authenticate(t.Context(), testRemote, c); mailbox.KindOf(err) != mailbox.NoPerm {
		t.Errorf("logged in as %q: %v", u.Name, err)
	}
}
