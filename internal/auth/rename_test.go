package auth

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestRenameDomainAgain: an interrupted renaming of a domain can be continued, and the old names
// that it kept can be given up later.
func TestRenameDomainAgain(t *testing.T) {
	s := newTestServer(t, nil)
	s.store.users = map[string]mailbox.User{}
	for _, u := range []mailbox.User{
		{Name: "done@new.example", Aliases: []string{"done@old.example"}},
		{Name: "left@old.example", Aliases: []string{"left@new.example", "sales@old.example"}},
	} {
		u.Account = mailbox.NewAccountID()
		s.store.users[u.Name] = u
	}
	check := func(keep bool, want []string, aliases ...string) {
		t.Helper()
		renamed, err := s.RenameDomain(t.Context(), "old.example", "new.example", keep, false)
		var from []string
		for _, r := range renamed {
			from = append(from, r.From)
		}
		slices.Sort(from)
		if err != nil || !slices.Equal(from, want) {
			t.Errorf("keep %v: renamed %q, %v; want %q", keep, from, err, want)
		}
		if u := s.store.users["left@new.example"]; !slices.Equal(u.Aliases, aliases) {
			t.Errorf("keep %v: aliases %q, want %q", keep, u.Aliases, aliases)
		}
	}
	check(true, []string{"left@old.example", "sales@old.example"}, "left@old.example", "sales@new.example", "sales@old.example")
	if _, err := s.RenameDomain(t.Context(), "old.example", "new.example", true, false); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("a domain without names left to rename: got %v, want an error of kind NonExistent", err)
	}
	check(false, []string{"done@old.example", "left@old.example", "sales@old.example"}, "sales@new.example")
}

// TestRename: both names are read as at a login, and the old one works afterwards only if it is kept.
func TestRename(t *testing.T) {
	for _, keep := range []bool{true, false} {
		s := newTestServer(t, nil)
		got, err := s.Rename(t.Context(), "ALICE", "Alicia", keep)
		if want := (Renamed{From: "alice@example.org", To: "alicia@example.org"}); got != want || err != nil {
			t.Fatalf("got %v, %v; want %v", got, err, want)
		}
		for name, want := range map[string]bool{"alicia": true, "al": true, "alice": keep} {
			u, err := s.tryPassword(t.Context(), testRemote, name, "secret")
			if works := err == nil && u.Account == s.alice.Account; works != want {
				t.Errorf("keep %v: the login as %s: %v", keep, name, err)
			}
		}
	}
}
