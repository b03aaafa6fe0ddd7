package sharded

import (
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestUnfinishedRename interrupts renaming users after the shard has changed the name, as a crash
// would. The users must stay administrable by their new names.
func TestUnfinishedRename(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2)})
	ctx := t.Context()
	for name, change := range map[string]func(name string) error{
		"ada": func(name string) error { return s.UpdateUser(ctx, name, mailbox.UserChange{Disabled: new(true)}) },
		"bob": func(name string) error { return s.UpdateUser(ctx, name, mailbox.UserChange{Name: new("robert")}) },
		"eve": func(name string) error { return s.RemoveUser(ctx, name) },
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
		if err := sh.store.Load().UpdateUser(ctx, name, mailbox.UserChange{Name: &renamed}); err != nil {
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
