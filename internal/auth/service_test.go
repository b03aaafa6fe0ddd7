package auth

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestAdd(t *testing.T) {
	s := newTestServer(t, nil)
	if s.alice.Name != "alice@example.org" || !slices.Equal(s.alice.Aliases, []string{"al@example.org"}) ||
		s.alice.Password != "" || s.alice.Account.IsZero() {
		t.Errorf("%+v", s.alice)
	}
	if stored := s.store.users[s.alice.Name]; !strings.HasPrefix(stored.Password, "$argon2id$") {
		t.Errorf("stored as %q", stored.Password)
	}
	u, err := s.Add(t.Context(), NewUser{Name: "root", Admin: true, Aliases: []string{"Root", "b", "a", "B"}})
	if err != nil || !u.Admin || !slices.Equal(u.Aliases, []string{"a@example.org", "b@example.org"}) {
		t.Errorf("%+v %v", u, err)
	}
	for name, c := range map[string]struct {
		n    NewUser
		want mailbox.Kind
	}{
		"taken":         {NewUser{Name: "ALICE"}, mailbox.AlreadyExists},
		"bad name":      {NewUser{Name: "a b"}, mailbox.Cannot},
		"bad alias":     {NewUser{Name: "x", Aliases: []string{"a b"}}, mailbox.Cannot},
		"pattern":       {NewUser{Name: "x", Aliases: []string{"sales-*"}}, mailbox.Cannot},
		"all domains":   {NewUser{Name: "x", Aliases: []string{"*@*"}}, mailbox.Cannot},
		"long password": {NewUser{Name: "x", Password: strings.Repeat("x", MaxPasswordLen+1)}, mailbox.Cannot},
	} {
		if _, err := s.Add(t.Context(), c.n); mailbox.KindOf(err) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAdministration(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true; o.Cache.Life = -1 })
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(s.SetPassword(ctx, "alice", "new"))
	must(s.login(t, "new"))
	if err := s.SetPassword(ctx, "alice", ""); mailbox.KindOf(err) != mailbox.Cannot {
		t.Errorf("empty password: %v", err)
	}
	must(s.Disable(ctx, "alice"))
	if err := s.login(t, "new"); !errors.Is(err, ErrDisabled) {
		t.Error(err)
	}
	must(s.Enable(ctx, "alice"))
	must(s.login(t, "new"))
	must(s.SetAliases(ctx, "alice", []string{"*@example.net"}))
	must(s.SetAliases(ctx, "alice", []string{"alice", "lis"}))
	if got := s.store.users["alice@example.org"].Aliases; !slices.Equal(got, []string{"lis@example.org"}) {
		t.Errorf("aliases %q", got)
	}
	must(s.store.remove("alice@example.org"))
	for name, err := range map[string]error{
		"passwd": s.SetPassword(ctx, "alice", "x"), "disable": s.Disable(ctx, "alice"),
	} {
		if mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("%s of nobody: %v", name, err)
		}
	}
}

// Node A reads a user, then node B sets a new password, then node A changes another field: the new
// password stays.
func TestChangesOfTwoNodes(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Cache.Life = -1 })
	other := NewService(s.store, s.Service.names, s.Service.hasher)
	for name, change := range map[string]func() error{
		"aliases": func() error { return s.SetAliases(t.Context(), "alice", []string{"x"}) },
		"disable": func() error { return s.Disable(t.Context(), "alice") },
		"enable":  func() error { return s.Enable(t.Context(), "alice") },
	} {
		s.store.read = func() {
			s.store.read = nil
			if err := other.SetPassword(t.Context(), "alice", name); err != nil {
				t.Error(err)
			}
		}
		if err := change(); err != nil {
			t.Error(err)
		}
		if ok, err := s.Service.hasher.Verify(t.Context(), s.store.users["alice@example.org"].Password, name); !ok || err != nil {
			t.Errorf("%s: the new password is gone: %v", name, err)
		}
	}
}

// Two simultaneous changes of one user are both stored.
func TestChangesAreNotLost(t *testing.T) {
	s := newTestServer(t, nil)
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() { _ = s.SetAliases(t.Context(), "alice", []string{"x"}) })
		all.Go(func() { _ = s.Disable(t.Context(), "alice") })
	}
	all.Wait()
	u := s.store.users["alice@example.org"]
	if !u.Disabled || !slices.Equal(u.Aliases, []string{"x@example.org"}) {
		t.Errorf("%+v", u)
	}
}

// TestChangesRejectAlias: the error names the alias's user, who stays as before.
func TestChangesRejectAlias(t *testing.T) {
	s, ctx := newTestServer(t, nil), t.Context()
	_, err := s.AddAppPassword(ctx, "alice", mailbox.AppPassword{Name: "Phone"})
	if err != nil {
		t.Fatal(err)
	}
	before := s.store.users[s.alice.Name]
	_, addErr := s.AddAppPassword(ctx, "al", mailbox.AppPassword{Name: "Tablet"})
	for name, err := range map[string]error{
		"AddAppPassword":    addErr,
		"RevokeAppPassword": s.RevokeAppPassword(ctx, "al", "Phone"),
		"SetPassword":       s.SetPassword(ctx, "al", "new"),
		"SetHash":           s.SetHash(ctx, "al", "{PLAIN-MD5}5ebe2294ecd0e0f08eab7690d2a6ee69"),
		"RemovePassword":    s.RemovePassword(ctx, "al"),
		"SetAliases":        s.SetAliases(ctx, "al", nil),
		"Lock":              s.Lock(ctx, "al"),
		"Disable":           s.Disable(ctx, "al"),
		"Enable":            s.Enable(ctx, "al"),
	} {
		if mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), s.alice.Name) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if after := s.store.users[s.alice.Name]; !reflect.DeepEqual(after, before) {
		t.Errorf("the user has changed to %+v", after)
	}
}
