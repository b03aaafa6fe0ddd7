package auth

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// RenewPassword behaves like RenewPassword of mailstore.Users.
func (f *fakeStore) RenewPassword(_ context.Context, name, old, renewed string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failRenew != nil {
		return f.failRenew
	}
	u, ok := f.users[name]
	if !ok {
		return &mailbox.Error{Kind: mailbox.NonExistent, Op: "renew password"}
	}
	if u.Password == old {
		u.Password = renewed
		f.users[name] = u
	}
	return nil
}

// TestRenew: after the cost of hashes was raised, the next successful login replaces the user's
// hash, and only once. Failed logins do not replace it.
func TestRenew(t *testing.T) {
	s := newTestServer(t, nil)
	hash := func() string { return s.store.users[s.alice.Name].Password }
	first := hash()
	with := func(o HashOptions) *testServer {
		t.Helper()
		h, err := NewHasher(o)
		if err != nil {
			t.Fatal(err)
		}
		a := New(Options{Users: s.store, Names: newTestNames(t), Hasher: h, Renew: s.store.RenewPassword,
			Cache: CacheOptions{Life: -1}, Throttle: ThrottleOptions{Disabled: true}})
		return &testServer{a, s.Service, s.store, s.alice}
	}
	dear := with(HashOptions{Memory: 8, Time: 3})
	if err := dear.login(t, "wrong"); !errors.Is(err, ErrCredentials) || hash() != first {
		t.Errorf("a wrong password: %v, %s", err, hash())
	}
	s.store.failRenew = errors.New("the disk is full")
	if err := dear.login(t, "secret"); err != nil || hash() != first {
		t.Errorf("a store that cannot write: %v, %s", err, hash())
	}
	s.store.failRenew = nil
	for range 2 {
		if err := dear.login(t, "secret"); err != nil || !strings.HasPrefix(hash(), "$argon2id$v=19$m=8,t=3,p=1$") {
			t.Errorf("the right password: %v, %s", err, hash())
		}
	}
	if n := dear.Stats().Renewed; n != 1 {
		t.Errorf("renewed %d times", n)
	}
	second := hash()
	// Nodes with different parameters do not replace each other's hashes.
	for _, o := range []HashOptions{{Memory: 8, Time: 1}, {Memory: 24, Time: 1}} {
		if err := with(o).login(t, "secret"); err != nil || hash() != second {
			t.Errorf("%+v: %v, %s", o, err, hash())
		}
	}
	// If a new password is set between the check and the renewal, it stays.
	third := with(HashOptions{Memory: 8, Time: 5})
	set := New(Options{Users: s.store, Names: newTestNames(t), Hasher: third.Authenticator.o.Hasher, Throttle: ThrottleOptions{Disabled: true},
		Renew: func(ctx context.Context, name, old, renewed string) error {
			if err := s.SetPassword(ctx, name, "other"); err != nil {
				return err
			}
			return s.store.RenewPassword(ctx, name, old, renewed)
		}})
	if _, err := set.tryPassword(t.Context(), testRemote, "alice", "secret"); err != nil {
		t.Error(err)
	}
	if err := third.login(t, "secret"); !errors.Is(err, ErrCredentials) {
		t.Errorf("the password before: %v", err)
	}
	if err := third.login(t, "other"); err != nil {
		t.Errorf("the password that was set: %v", err)
	}
}

// TestRenewForeign: the first login with the right password replaces a hash from another server.
func TestRenewForeign(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	a := New(Options{Users: s.store, Names: newTestNames(t), Hasher: s.Authenticator.o.Hasher, Renew: s.store.RenewPassword, Throttle: ThrottleOptions{Disabled: true}})
	s.Authenticator = a
	for _, foreign := range []string{"{SSHA}MksjCghFoI9OBpvue+eoak/lfYlsv4I3", "{BLF-CRYPT}$2y$05$aqbxscDz1wpTKZibNWrnVertHgUTNXnuXTHw.I5f4b/AV5WxlgyGK"} {
		if err := s.store.UpdateUser(t.Context(), s.alice.Account, mailbox.UserChange{Password: &foreign}); err != nil {
			t.Fatal(err)
		}
		a.ForgetAll()
		if err := s.login(t, "secret2"); !errors.Is(err, ErrCredentials) || s.store.users[s.alice.Name].Password != foreign {
			t.Errorf("a wrong password: %v", err)
		}
		before := a.Stats()
		for range 3 { // the last two from the cache
			u, err := s.tryPassword(t.Context(), testRemote, "alice", "secret1")
			if err != nil || u.Hash != s.store.users[s.alice.Name].Password {
				t.Errorf("logged in with the hash %s, %v", u.Hash, err)
			}
		}
		after := a.Stats()
		if hash := s.store.users[s.alice.Name].Password; !strings.HasPrefix(hash, "$argon2id$") || after.Renewed != before.Renewed+1 || after.Cached != before.Cached+2 {
			t.Errorf("stored as %q, renewed %d times, %d logins from the cache", hash, after.Renewed-before.Renewed, after.Cached-before.Cached)
		}
	}
}

// TestRenewTwice: two logins at the same time renew the same hash. Both get the hash that is stored
// in the end, or the server would later take one of them for a login with an old password.
func TestRenewTwice(t *testing.T) {
	s := newTestServer(t, nil)
	dear, err := NewHasher(HashOptions{Memory: 8, Time: 3})
	if err != nil {
		t.Fatal(err)
	}
	for _, password := range []string{"secret", "other"} { // the password of the other login
		a := New(Options{Users: s.store, Names: newTestNames(t), Hasher: dear, Cache: CacheOptions{Life: -1},
			Renew: func(ctx context.Context, name, old, renewed string) error {
				first, err := dear.Hash(ctx, password)
				if err == nil {
					err = s.store.RenewPassword(ctx, name, old, first)
				}
				if err != nil {
					return err
				}
				return s.store.RenewPassword(ctx, name, old, renewed)
			}})
		if err := s.SetPassword(t.Context(), "alice", "secret"); err != nil {
			t.Fatal(err)
		}
		u, err := a.tryPassword(t.Context(), testRemote, "alice", "secret")
		if stored := s.store.users[s.alice.Name].Password; err != nil || (u.Hash == stored) != (password == "secret") {
			t.Errorf("the other login has set the hash of %q: logged in with %s, stored %s, %v", password, u.Hash, stored, err)
		}
	}
}
