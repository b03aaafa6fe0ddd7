package auth

import (
	"reflect"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestPrepareKeepsToItsPurpose: a user may come or go after the caller has looked.
func TestPrepareKeepsToItsPurpose(t *testing.T) {
	s := newTestServer(t, nil)
	_, err := s.Prepare(t.Context(), ListedUser{Name: "alice"}, mailbox.User{})
	if mailbox.KindOf(err) != mailbox.AlreadyExists {
		t.Errorf("adding a present user: got %v", err)
	}
	succeed(t, s.store.remove("alice@example.org"))
	_, err = s.Prepare(t.Context(), ListedUser{Name: "alice"}, s.alice)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("changing a removed user: got %v", err)
	}
	w, err := s.Prepare(t.Context(), ListedUser{Name: "alice", Secret: Secret{Password: "new"}}, mailbox.User{})
	succeed(t, err)
	succeed(t, s.Write(t.Context(), w))
	if _, err := s.tryPassword(t.Context(), testRemote, "alice", "new"); err != nil {
		t.Errorf("the login of an added user: %v", err)
	}
}

// TestPrepareLeavesOutRepetitions: writing the same password or state would end sessions.
func TestPrepareLeavesOutRepetitions(t *testing.T) {
	const (
		hashOfSecret = "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="
		hashOfOther  = "{SHA}0JQeaNqPOBUf+Gph/Fn3xc+fyqI="
	)
	for name, c := range map[string]struct {
		listed   ListedUser
		changes  bool
		password string // the one that works afterwards, if any
	}{
		"same password":  {ListedUser{Secret: Secret{Password: "secret"}}, false, "secret"},
		"same hash":      {ListedUser{Secret: Secret{Hash: hashOfSecret}}, false, "secret"},
		"same state":     {ListedUser{Disabled: new(false)}, false, "secret"},
		"other password": {ListedUser{Secret: Secret{Password: "other"}}, true, "other"},
		"other hash":     {ListedUser{Secret: Secret{Hash: hashOfOther}}, true, "other"},
		"other state":    {ListedUser{Disabled: new(true)}, true, ""},
	} {
		s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
		succeed(t, s.SetHash(t.Context(), "alice", hashOfSecret))
		c.listed.Name = "alice"
		w, err := s.Prepare(t.Context(), c.listed, s.store.users[s.alice.Name])
		succeed(t, err)
		if changes := !reflect.ValueOf(w.Change).IsZero(); changes != c.changes {
			t.Errorf("%s: got the change %+v", name, w.Change)
		}
		succeed(t, s.Write(t.Context(), w))
		for _, password := range []string{"secret", "other"} {
			if err := s.login(t, password); (err == nil) != (password == c.password) {
				t.Errorf("%s: the login with %q gets %v", name, password, err)
			}
		}
	}
}
