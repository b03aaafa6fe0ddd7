package imapserver_test

import (
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// furtherUsers returns the names in the line "users" of a transcript.
func furtherUsers(script string) []string {
	for line := range strings.SplitSeq(script, "\n") {
		if names, ok := strings.CutPrefix(line, "users "); ok {
			return strings.Fields(names)
		}
	}
	return nil
}

// share adds users to the store, and lets all users share mailboxes. Without further users it
// returns nil.
func (w *world) share(store mailstore.Store, bus *eventbus.Bus, users []string) *sharing.Watcher {
	if len(users) == 0 {
		return nil
	}
	for _, name := range users {
		if _, err := store.AddUser(w.t.Context(), mailbox.User{Name: name}, nil); err != nil {
			w.t.Fatal(err)
		}
	}
	s := sharing.Watch(store, zerolog.Nop())
	w.t.Cleanup(s.Close)
	bus.Listen(&eventbus.Listener{Scope: eventbus.AllAccounts, Delivery: eventbus.Sync, Handle: func(events []mailbox.Event) error {
		s.OnEvents(events)
		return nil
	}})
	return s
}
