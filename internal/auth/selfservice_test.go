package auth

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestSelfServiceAppPasswordsEndWithThePassword(t *testing.T) {
	const (
		imported = "{PLAIN-MD5}5ebe2294ecd0e0f08eab7690d2a6ee69" // of "secret"
		other    = "{PLAIN-MD5}795f3202b17cb6bc3d4b771d8c6c9eaf"
	)
	password := func(text string) func(*testServer) error {
		return func(s *testServer) error { return s.SetPassword(t.Context(), "alice", text) }
	}
	hash := func(text string) func(*testServer) error {
		return func(s *testServer) error { return s.SetHash(t.Context(), "alice", text) }
	}
	list := func(secret Secret, revoked ...string) func(*testServer) error {
		return func(s *testServer) error {
			got, err := s.Import(t.Context(), []ListedUser{{Name: "alice", Secret: secret}}, UpdateExisting, false)
			if err == nil && !slices.Equal(got[0].Revoked, revoked) {
				t.Errorf("the import of %+v names %q", secret, got[0].Revoked)
			}
			return err
		}
	}
	changes := []struct {
		name   string
		change func(*testServer) error
		ends   bool
	}{
		{"another password", password("other"), true},
		{"another hash", hash(other), true},
		{"import of another password", list(Secret{Password: "other"}, "Phone"), true},
		{"import of another locked password", list(Secret{LockedPassword: "other"}, "Phone"), true},
		{"import of another hash", list(Secret{Hash: other}, "Phone"), true},
		{"same password", password("secret"), false},
		{"same hash", hash(imported), false},
		{"same hash, locked", hash("!" + imported), false},
		{"import of the same password", list(Secret{Password: "secret"}), false},
		{"import of the same hash", list(Secret{Hash: imported}), false},
		{"import of a bare lock", list(Secret{}.Lock()), false},
		{"import without a password", list(Secret{}), false},
		{"no password", func(s *testServer) error { return s.RemovePassword(t.Context(), "alice") }, false},
		{"login", func(s *testServer) error { return s.login(t, "secret") }, false},
	}
	for _, c := range changes {
		for _, loggedIn := range []bool{false, true} { // a login replaces the imported hash
			s := newTestServer(t, func(o *Options) { o.Renew = o.Users.(*fakeStore).RenewPassword })
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatalf("%s: %v", c.name, err)
				}
			}
			must(s.SetHash(t.Context(), "alice", imported))
			if loggedIn {
				must(s.login(t, "secret"))
			}
			if replaced := s.store.users[s.alice.Name].Password[0] == '$'; replaced != loggedIn {
				t.Fatalf("after a login: %t, hash replaced: %t", loggedIn, replaced)
			}
			for _, p := range []mailbox.AppPassword{{Name: "Printer"}, {Name: "Phone", SelfService: true}} {
				_, err := s.AddAppPassword(t.Context(), "alice", p)
				must(err)
			}
			must(c.change(s))
			left := s.store.users[s.alice.Name].AppPasswords
			if ended := len(left) == 1; ended != c.ends || len(left) == 0 || left[0].Name != "Printer" {
				t.Errorf("%s, after a login: %t: left are %+v", c.name, loggedIn, left)
			}
		}
	}
}

func TestRehashRecognizesTheOldHash(t *testing.T) {
	olds := []string{"{PLAIN-MD5}5ebe2294ecd0e0f08eab7690d2a6ee69", "{CRYPT}$1$salt$key"}
	for _, o := range []HashOptions{{Memory: 8, Time: 1}, {SCRAM: 4096}} {
		h, err := NewHasher(o)
		if err != nil {
			t.Fatal(err)
		}
		for _, old := range olds {
			stored, err := h.rehash(t.Context(), old, "secret")
			if right, _ := h.Verify(t.Context(), stored, "secret"); err != nil || !right {
				t.Fatalf("%s: %v", stored, err)
			}
			for _, other := range olds {
				if same, err := h.standsFor(t.Context(), stored, other); err != nil || same != (other == old) {
					t.Errorf("%+v: the replacement of %s stands for %s: %t, %v", o, old, other, same, err)
				}
			}
		}
	}
}
