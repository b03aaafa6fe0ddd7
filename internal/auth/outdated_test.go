package auth

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestLoginsThatTheCacheMustNotDecide: the Authenticator gets no event of these changes, like a node that is
// cut off from the others.
func TestLoginsThatTheCacheMustNotDecide(t *testing.T) {
	for _, c := range []struct {
		name               string
		change             func(*testServer) error
		actsForUser, isOwn bool // whether these logins still work
	}{
		{"nothing", func(*testServer) error { return nil }, true, true},
		{"same password", func(s *testServer) error { return s.SetPassword(t.Context(), "root", "master") }, true, true},
		{"password", func(s *testServer) error { return s.SetPassword(t.Context(), "root", "other") }, false, false},
		{"lock", func(s *testServer) error { return s.Lock(t.Context(), "root") }, false, false},
		{"disable", func(s *testServer) error { return s.Disable(t.Context(), "root") }, false, false},
		{"removal", func(s *testServer) error { return s.store.remove("root@example.org") }, false, false},
		{"alias", func(s *testServer) error { return s.SetAliases(t.Context(), "root", nil) }, false, false},
		{"role", func(s *testServer) error { return s.update(t.Context(), "root", mailbox.UserChange{Admin: new(false)}) }, false, true},
	} {
		s := newTestServer(t, func(o *Options) {
			o.AdminLogin = true
			o.Throttle.Disabled = true
		})
		_, err := s.Add(t.Context(), NewUser{Name: "root", Password: "master", Aliases: []string{"boss"}, Admin: true})
		if err == nil {
			_, err = s.tryPassword(t.Context(), testRemote, "boss", "master")
		}
		if err := errors.Join(err, c.change(s)); err != nil {
			t.Fatal(err)
		}
		if _, err := s.tryPassword(t.Context(), testRemote, "boss", "master"); err != nil {
			t.Errorf("%s: the login is not in the cache: %v", c.name, err)
		}
		if _, err := s.tryPassword(t.Context(), testRemote, "alice*boss", "master"); (err == nil) != c.actsForUser {
			t.Errorf("%s: the login for a user gets %v", c.name, err)
		}
		for name, login := range map[string]struct {
			remote   netip.Addr
			protocol string
		}{
			"POP3":          {testRemote, ProtocolPOP3},
			"ManageSieve":   {testRemote, ProtocolSieve},
			"filter server": {netip.IPv6Loopback(), ProtocolIMAP},
		} {
			_, err := s.Authenticate(t.Context(), login.remote, Credentials{User: "boss", Password: "master", Protocol: login.protocol})
			if (err == nil) != c.isOwn {
				t.Errorf("%s: the login of %s gets %v", c.name, name, err)
			}
		}
		if _, err := s.Authenticate(t.Context(), testRemote, Credentials{User: "boss", Password: "master", Uncached: true}); (err == nil) != c.isOwn {
			t.Errorf("%s: the uncached login gets %v", c.name, err)
		}
	}
}

// TestCachedLoginOfReplacedAccount: a user who is imported again has the same hash, but other mail.
func TestCachedLoginOfReplacedAccount(t *testing.T) {
	s := newTestServer(t, nil)
	succeed(t, s.login(t, "secret"))
	successor := s.store.users[s.alice.Name]
	successor.Account = mailbox.NewAccountID()
	s.store.users[s.alice.Name] = successor
	l, err := s.Authenticate(t.Context(), testRemote, Credentials{User: "alice", Password: "secret", Protocol: ProtocolPOP3})
	if err != nil || l.Account != successor.Account {
		t.Errorf("got the account %v, want %v; %v", l.Account, successor.Account, err)
	}
}

// TestCachedSubmissionInOutage: a mail server on this machine goes on, but not with logins for others.
func TestCachedSubmissionInOutage(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.AdminLogin = true })
	_, err := s.Add(t.Context(), NewUser{Name: "root", Password: "master", Admin: true})
	succeed(t, err)
	submit := func(identity string) error {
		c := Credentials{User: "root", Identity: identity, Password: "master", Protocol: ProtocolSMTP}
		return second(s.Authenticate(t.Context(), netip.IPv6Loopback(), c))
	}
	succeed(t, submit("alice"))
	s.store.fail = &mailbox.Error{Kind: mailbox.Unavailable, Op: "user"}
	if err := submit(""); err != nil {
		t.Errorf("the own login gets %v", err)
	}
	s.store.fail = nil
	succeed(t, s.SetPassword(t.Context(), "root", "other"))
	if err := submit("alice"); !errors.Is(err, ErrCredentials) {
		t.Errorf("the login for a user, with the old password, gets %v", err)
	}
}

func TestIsRehash(t *testing.T) {
	h := newTestHasher(t)
	hashed, err := h.Hash(t.Context(), "secret")
	if err != nil {
		t.Fatal(err)
	}
	for _, earlier := range []string{hashed, "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="} {
		renewed, renewError := h.rehash(t.Context(), earlier, "secret")
		setAgain, setError := h.Hash(t.Context(), "secret")
		if err := errors.Join(renewError, setError); err != nil {
			t.Fatal(err)
		}
		if !h.IsRehash(t.Context(), renewed, earlier) {
			t.Errorf("the rehash of %s is not recognized", earlier)
		}
		for _, other := range []string{setAgain, "", mailbox.LockMark + renewed} {
			if h.IsRehash(t.Context(), other, earlier) {
				t.Errorf("%q counts as a rehash of %s", other, earlier)
			}
		}
	}
}
