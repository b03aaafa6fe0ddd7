package sharded

import (
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// TestUnfinishedRename interrupts renaming users after the shard has changed the name, as a crash
// would. The users must stay administrable by their new names.
func TestUnfinishedRename(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2)})
	ctx := t.Context()
	for name, change := range map[string]func(name string) error{
		"ada": func(name string) error {
			return s.UpdateUser(ctx, named.Account(ctx, s, name), mailbox.UserChange{Disabled: new(true)})
		},
		"bob": func(name string) error {
			return s.UpdateUser(ctx, named.Account(ctx, s, name), mailbox.UserChange{Name: new("robert")})
		},
		"eve": func(name string) error { return s.RemoveUser(ctx, named.Account(ctx, s, name), nil) },
	} {
		u, err := s.AddUser(ctx, mailbox.User{Name: name, Aliases: []string{name + "-alias"}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		p, err := s.directory().Find(ctx, u.Account)
		if err != nil {
			t.Fatal(err)
		}
		renamed := name + "2"
		if err := s.directory().Claim(ctx, u.Account, []string{renamed}); err != nil {
			t.Fatal(err)
		}
		sh, err := s.named("", p.Shard)
		if err != nil {
			t.Fatal(err)
		}
		if err := sh.store.Load().UpdateUser(ctx, named.Account(ctx, sh.store.Load(), name), mailbox.UserChange{Name: &renamed}); err != nil {
			t.Fatal(err)
		}
		wantKind(t, "changed by an alias", change(name+"-alias"), mailbox.NonExistent)
		if err := change(renamed); err != nil {
			t.Errorf("%s: %v", renamed, err)
		}
		if _, err := s.AddUser(ctx, mailbox.User{Name: name}, nil); err != nil {
			t.Errorf("the old name is not free: %v", err)
		}
	}
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
}

// TestSettleUsers interrupts each kind of change after the shard's commit. The former names must become free.
func TestSettleUsers(t *testing.T) {
	for way, finish := range map[string]func(*testing.T, *Store) error{
		"repetition": func(t *testing.T, s *Store) error { return s.SettleUsers(t.Context()) },
		"repetition by name": func(t *testing.T, s *Store) (err error) {
			for _, name := range []string{"ada", "bob", "eve", "nobody"} {
				err = errors.Join(err, s.SettleUser(t.Context(), name))
			}
			return err
		},
		"repair": func(t *testing.T, s *Store) error {
			return s.Check(t.Context(), mailstore.CheckOptions{Repair: true}, func(f mailstore.Finding) {
				if !f.Repaired {
					t.Errorf("not repaired: %s", f.What)
				}
			})
		},
	} {
		t.Run(way, func(t *testing.T) {
			s := open(t, Options{Shards: shards(t, 2)})
			ctx := t.Context()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			for name, change := range map[string]mailbox.UserChange{
				"ada": {Name: new("ada2")},
				"bob": {Aliases: &[]string{"bob2"}},
			} {
				u, err := s.AddUser(ctx, mailbox.User{Name: name, Aliases: []string{name + "-alias"}}, nil)
				must(err)
				must(s.directory().Claim(ctx, u.Account, []string{name + "2"}))
				must(s.on(ctx, "test", u.Account, func(store *postgres.Store) error {
					return store.UpdateUser(ctx, named.Account(ctx, store, name), change)
				}))
			}
			added := postgres.Place{Account: mailbox.NewAccountID(), UserName: "eve", Shard: "a"}
			_, err := s.directory().Add(ctx, added, nil)
			must(err)
			_, err = s.main().AddAccount(ctx, mailbox.User{Name: "eve", Account: added.Account, Aliases: []string{"eva"}}, nil, nil)
			must(err)
			if f := check(t, s); len(f) != 3 {
				t.Errorf("check before: %q", f)
			}

			must(finish(t, s))
			for _, name := range []string{"ada", "bob-alias"} {
				_, err := s.AddUser(ctx, mailbox.User{Name: name}, nil)
				must(err)
			}
			for _, name := range []string{"ada2", "ada-alias", "bob", "bob2", "eva"} {
				_, err := s.AddUser(ctx, mailbox.User{Name: name}, nil)
				wantKind(t, "adding "+name, err, mailbox.AlreadyExists)
			}
			if f := check(t, s); len(f) > 0 {
				t.Errorf("check: %q", f)
			}
		})
	}
}

// TestSettleUserKeepsLaterAliases changes the aliases of an unconfirmed user after the list of users was read.
func TestSettleUserKeepsLaterAliases(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2)})
	ctx := t.Context()
	listed, err := s.AddUser(ctx, mailbox.User{Name: "eve", Aliases: []string{"old"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.UpdateUser(ctx, named.Account(ctx, s, "eve"), mailbox.UserChange{Aliases: &[]string{"new"}}); err != nil {
		t.Fatal(err)
	}
	var unconfirmed postgres.Entry
	unconfirmed.State = postgres.Adding
	if err := s.settleUser(ctx, unconfirmed, listed); err != nil {
		t.Fatal(err)
	}
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
}

// TestMoveFollowsRename gives the old name to a user of the new shard during the copy.
func TestMoveFollowsRename(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2)})
	account := furnish(t, s, "ada")
	oldName := take(t, s, "ada").user.Name
	s.interrupt = func(step string) error {
		if step != "copying" {
			return nil
		}
		s.interrupt = nil
		if err := s.UpdateUser(t.Context(), named.Account(t.Context(), s, oldName), mailbox.UserChange{Name: new("smith")}); err != nil {
			return err
		}
		s.shards[0].Closed = true
		s.shards[1].Closed = false
		_, err := s.AddUser(t.Context(), mailbox.User{Name: oldName}, nil)
		return err
	}
	moved(t, s, account, "b")
	u, err := s.User(t.Context(), "smith")
	if err != nil || u.Account != account {
		t.Errorf("the renamed user: %+v, %v", u, err)
	}
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
}
