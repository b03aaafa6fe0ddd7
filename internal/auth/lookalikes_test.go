package auth

import (
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// A new user cannot get a name that looks like another user's.
func TestLookalikes(t *testing.T) {
	s := newTestServer(t, nil) // alice, alias al
	add := func(name string, want mailbox.Kind, aliases ...string) {
		t.Helper()
		if _, err := s.Add(t.Context(), NewUser{Name: name, Aliases: aliases}); mailbox.KindOf(err) != want {
			t.Errorf("%s %v: %v", name, aliases, err)
		}
	}
	add("аlice", mailbox.Cannot)              // Cyrillic а
	add("аӏісе", mailbox.Cannot)              // all Cyrillic
	add("ɑlice", mailbox.Cannot)              // phonetic ɑ
	add("bob", mailbox.Cannot, "аӏ")          // alice has the alias al
	add("ape", 0)                             // Latin
	add("аре", mailbox.Cannot)                // Cyrillic
	add("оса", 0)                             // Cyrillic
	add("oca", mailbox.Cannot)                // Latin
	add("ορυ", 0)                             // Greek
	add("opu", mailbox.Cannot)                // Latin
	add("ivan", 0, "иван", "иван@пример.com") // each in one script
	add("bob.иван", mailbox.Cannot)
	add("田中taro", 0)
	add("jörg-2", 0)
	add("jorg-2", 0)
	add("x@еxample.org", mailbox.Cannot)
	add("2026", 0)
	add("оса-1", 0)              // Cyrillic, with characters of all scripts
	add("oca-1", mailbox.Cannot) // Latin

	if err := s.SetAliases(t.Context(), "alice", []string{"al", "аӏ"}); err != nil {
		t.Errorf("one's own name in another script: %v", err)
	}
	if err := s.SetAliases(t.Context(), "alice", []string{"аре"}); mailbox.KindOf(err) != mailbox.Cannot {
		t.Errorf("an alias like another's name: %v", err)
	}
}

// Existing names stay valid, even if they look alike.
func TestOldLookalikes(t *testing.T) {
	s := newTestServer(t, nil)
	old := mailbox.User{Name: "аlice@example.org", Aliases: []string{"мiхed@example.org"}}
	if _, err := s.store.AddUser(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	if err := s.SetPassword(t.Context(), "аlice", "secret2"); err != nil {
		t.Error(err)
	}
	if _, err := s.tryPassword(t.Context(), testRemote, "аlice", "secret2"); err != nil {
		t.Error(err)
	}
	if err := s.SetAliases(t.Context(), "аlice", []string{"мiхed", "new"}); err != nil {
		t.Error(err)
	}
}
