package auth

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// WriteUsers behaves like mailstore.WriteUsers.
func (f *fakeStore) WriteUsers(ctx context.Context, list []mailbox.UserWrite) error {
	for _, w := range list {
		if w.New {
			added, err := f.AddUser(ctx, mailbox.User{Name: w.Name})
			if err != nil {
				return err
			}
			w.Account = added.Account
		}
		if err := f.UpdateUser(ctx, w.Account, w.Change); err != nil {
			return err
		}
	}
	return nil
}

func TestImport(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true; o.Cache.Life = -1 }) // alice, alias al
	ctx := t.Context()
	const ssha = "{SSHA}MksjCghFoI9OBpvue+eoak/lfYlsv4I3"
	list := []ListedUser{
		{Name: "Bob", Secret: Secret{Hash: ssha}, Aliases: []string{"B2", "b1", "b1"}, Disabled: new(true)},
		{Name: "carol", Secret: Secret{Password: "secret"}, Admin: new(true)},
		{Name: "ALICE", Secret: Secret{Hash: ssha}},
	}
	try := func(existing Existing, dry bool, want ...Listing) {
		t.Helper()
		got, err := s.Import(ctx, list, existing, dry)
		if err != nil || !slices.EqualFunc(got, want, func(a, b Listing) bool {
			return slices.Equal(a.Names, b.Names) && a.Action == b.Action && a.Exists == b.Exists && a.Fault == b.Fault
		}) {
			t.Errorf("%s: %+v, %v", existing, got, err)
		}
	}
	bob := Listing{Names: []string{"bob@example.org", "b1@example.org", "b2@example.org"}, Action: Added}
	carol := Listing{Names: []string{"carol@example.org"}, Action: Added}
	alice := Listing{Names: []string{"alice@example.org"}, Action: Added, Exists: true, Fault: "the user alice@example.org exists already"}
	try(FailExisting, false, bob, carol, alice)
	alice.Action, alice.Fault = Updated, ""
	try(UpdateExisting, true, bob, carol, alice)
	if len(s.store.users) != 1 {
		t.Fatal("a list with a fault, or a dry run, has added users")
	}
	try(UpdateExisting, false, bob, carol, alice)
	if u := s.store.users["bob@example.org"]; !u.Disabled || u.Admin || u.Password != ssha || !slices.Equal(u.Aliases, bob.Names[1:]) {
		t.Errorf("%+v", u)
	}
	if u := s.store.users["carol@example.org"]; u.Disabled || !u.Admin || !strings.HasPrefix(u.Password, "$argon2id$") {
		t.Errorf("%+v", u)
	}
	if u := s.store.users["alice@example.org"]; u.Password != ssha || !slices.Equal(u.Aliases, []string{"al@example.org"}) {
		t.Errorf("an update has changed more than the list says: %+v", u)
	}
	for i, l := range []*Listing{&bob, &carol, &alice} {
		l.Action, l.Exists = Skipped, true
		list[i].Secret = Secret{Password: "other"}
	}
	try(SkipExisting, false, bob, carol, alice)
	if err := s.login(t, "secret1"); err != nil {
		t.Errorf("the old password: %v", err)
	}

	for name, in := range map[string]ListedUser{
		"al@example.org is an alias of alice@example.org":          {Name: "al"},
		"the alias al@example.org belongs to alice@example.org":    {Name: "dora", Aliases: []string{"al"}},
		"the alias alice@example.org belongs to alice@example.org": {Name: "dora", Aliases: []string{"alice"}},
		"the alias b1@example.org belongs to bob@example.org":      {Name: "carol", Aliases: []string{"b1"}},
		"user name is empty": {Name: ""},
		"mixes letters":      {Name: "аlice"}, // Cyrillic а
		"too expensive":      {Name: "dora", Secret: Secret{Hash: "$2y$31$aqbxscDz1wpTKZibNWrnVertHgUTNXnuXTHw.I5f4b/AV5WxlgyGK"}},
		"not a hash":         {Name: "dora", Secret: Secret{Hash: "{PLAIN}hunter2"}},
		"1024 bytes":         {Name: "dora", Secret: Secret{Password: strings.Repeat("x", MaxPasswordLen+1)}},
	} {
		got, err := s.Import(ctx, []ListedUser{in, {Name: "eve"}}, UpdateExisting, false)
		if err != nil || !strings.Contains(got[0].Fault, name) || strings.Contains(got[0].Fault, "hunter2") || got[1].Fault != "" || len(s.store.users) != 3 {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if _, err := s.Import(ctx, list, "replace", false); mailbox.KindOf(err) != mailbox.Cannot {
		t.Error(err)
	}
}

func TestSetHash(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	own, err := s.Service.hasher.Hash(t.Context(), "other")
	if err != nil {
		t.Fatal(err)
	}
	for hash, password := range map[string]string{"$1$zgA/fL6P$SGZiVwb5GtUZYsE6VW0dE1": "secret1", "{ARGON2ID}" + own: "other"} {
		if err := s.SetHash(t.Context(), "alice", hash); err != nil {
			t.Error(err)
		}
		s.ForgetAll()
		if err := s.login(t, password); err != nil {
			t.Errorf("%s: %v", hash, err)
		}
	}
	if stored := s.store.users["alice@example.org"]; stored.Password != own && StoredSecret(stored).Scheme() != "MD5-CRYPT" {
		t.Errorf("a hash like new ones is stored as %s", stored.Password)
	}
	for _, hash := range []string{"secret", "{PLAIN}secret", "{NTLM}00", ""} {
		if err := s.SetHash(t.Context(), "alice", hash); mailbox.KindOf(err) != mailbox.Cannot {
			t.Errorf("%q: %v", hash, err)
		}
	}
}

// TestLocked: a locked user keeps the password, but can log in only after Enable. Mail arrives,
// because the user is not disabled.
func TestLocked(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	app, err := s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: "phone"})
	if err != nil {
		t.Fatal(err)
	}
	secret := StoredSecret(s.store.users["alice@example.org"]).Lock()
	if secret.Lock() != secret {
		t.Error("a locked secret changes when it is locked again")
	}
	if s, err := ParseSecret(strings.Repeat("!", 1<<20)); err != nil || s != (Secret{}).Lock() {
		t.Errorf("a text of locks: got %#v, %v", s.Hash, err)
	}
	if s, err := ParseSecret("!{NONE}x"); err == nil || s != (Secret{}) {
		t.Errorf("a locked hash of an unknown scheme: got %q, %v", s.Hash, err)
	}
	if _, err := s.Import(t.Context(), []ListedUser{{Name: "alice", Secret: secret}}, UpdateExisting, false); err != nil {
		t.Fatal(err)
	}
	if u := s.store.users["alice@example.org"]; !u.Locked() || u.Disabled || StoredSecret(u) != secret {
		t.Errorf("after the import: %+v", u)
	}
	if err := s.login(t, "secret"); !errors.Is(err, ErrCredentials) {
		t.Errorf("the password of a locked user: got %v, want ErrCredentials", err)
	}
	if err := s.login(t, app); !errors.Is(err, ErrDisabled) {
		t.Errorf("an app password of a locked user: got %v, want ErrDisabled", err)
	}
	if err := s.Enable(t.Context(), "alice"); err != nil {
		t.Fatal(err)
	}
	if err := s.login(t, "secret"); err != nil {
		t.Errorf("after Enable: %v", err)
	}
}

// TestLockedPlainText: a password in plain text is kept behind the lock too.
func TestLockedPlainText(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	secret, err := ParseSecret("!{PLAIN}another")
	if err != nil || secret.Password != "" || secret != (Secret{Password: "another"}).Lock().Lock() {
		t.Fatalf("the two ways to lock a password differ, or: %v", err)
	}
	if _, err := s.Import(t.Context(), []ListedUser{{Name: "alice", Secret: secret}}, UpdateExisting, false); err != nil {
		t.Fatal(err)
	}
	if u := s.store.users["alice@example.org"]; !u.Locked() || strings.Contains(u.Password, "another") {
		t.Errorf("after the import: %+v", u)
	}
	if err := s.login(t, "another"); !errors.Is(err, ErrCredentials) {
		t.Errorf("while locked: got %v, want ErrCredentials", err)
	}
	if err := s.Enable(t.Context(), "alice"); err != nil {
		t.Fatal(err)
	}
	if err := s.login(t, "another"); err != nil {
		t.Errorf("after Enable: %v", err)
	}
}

// TestImportOfSamePassword: a nightly import of the same list must end no session.
func TestImportOfSamePassword(t *testing.T) {
	for secret, keepsHash := range map[Secret]bool{
		{Password: "secret"}:       true,
		{Password: "another"}:      false,
		{LockedPassword: "secret"}: false,
	} {
		s := newTestServer(t, nil)
		before := s.store.users[s.alice.Name].Password
		if _, err := s.Import(t.Context(), []ListedUser{{Name: "alice", Secret: secret}}, UpdateExisting, false); err != nil {
			t.Fatal(err)
		}
		if after := s.store.users[s.alice.Name].Password; (after == before) != keepsHash {
			t.Errorf("%q%q: the hash is kept: want %v", secret.Password, secret.LockedPassword, keepsHash)
		}
	}
}

// TestImportAgain: an update keeps the hash of an unchanged password, and accepts the user's own aliases.
func TestImportAgain(t *testing.T) {
	s := newTestServer(t, nil)
	update := func(u ListedUser) mailbox.User {
		t.Helper()
		listings, err := s.Import(t.Context(), []ListedUser{u}, UpdateExisting, false)
		if err != nil || listings[0].Fault != "" {
			t.Fatalf("got %+v and %v", listings, err)
		}
		return s.store.users[s.alice.Name]
	}
	before := s.store.users[s.alice.Name].Password
	if u := update(ListedUser{Name: "alice", Aliases: []string{"al"}, Secret: Secret{Password: "secret"}}); u.Password != before {
		t.Errorf("the hash has become %s", u.Password)
	}
	if u := update(ListedUser{Name: "alice", Aliases: []string{"ally"}}); len(u.Aliases) != 1 || u.Aliases[0] != "ally@example.org" {
		t.Errorf("got the aliases %q", u.Aliases)
	}
}
