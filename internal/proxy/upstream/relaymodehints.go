package upstream

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
	"github.com/starling-mail/starling/mailbox"
)

// Relayed sessions use the hints of the Store, so nodes in both modes understand each other:
//
//	a write to a known mailbox   an event of the account, with the mailbox's ID
//	a delivery                   an event of hintKey, with the key as its mailbox
//	a write to a mere name       an event of hintKey, with the ID of the name and UIDVALIDITY 0
//
// Only relayed sessions send the third kind. Watchers take it for a delivery, and check all mailboxes.

// Hint is Store.Hint, for relayed sessions too.
func (r *Relays) Hint(user string) {
	r.store.Hint(user)
	if !r.store.isAlone() {
		return
	}
	for _, name := range hintedNames(user) { // the Store has published nothing
		r.store.o.Hints([]mailbox.Event{deliveryHint(name)})
	}
}

func hintEvent(account mailbox.AccountID, box mailbox.ID, line uint64) mailbox.Event {
	return mailbox.ChangeEvent(changeform.WriteHint(box, account, line, nil))
}

// Changed implements imaprelay.Backend.
func (s *relayedSession) Changed(box imaprelay.Mailbox) {
	if s.unstableUIDs {
		return // the others would scan the mailbox during the next STORE
	}
	a := s.account
	store := a.relays.store
	line := rand.Uint64()
	s.lastHint.Store(line)
	if box.UIDValidity == 0 {
		name := strings.ToLower(a.name)
		store.o.Hints([]mailbox.Event{hintEvent(hintKey(name), a.nameID(box.Name, 0), line)})
		if store.isAlone() {
			store.hintHere(name) // watchers do not listen then
		}
		return
	}
	events := []mailbox.Event{hintEvent(a.id, a.nameID(box.Name, box.UIDValidity), line)}
	if box.ID != "" { // watchers use it if they trust it, see lastingIDs
		events = append(events, hintEvent(a.id, a.objectID(box.ID), line))
	}
	store.o.Hints(events)
}

func (a *relayedAccount) nameID(name string, uidValidity uint32) mailbox.ID {
	return boxID(a.upstream, a.name, "", name, uidValidity)
}

func (a *relayedAccount) objectID(id string) mailbox.ID { return boxID(a.upstream, a.name, id, "", 0) }

// Follow implements imaprelay.Backend. The sessions of an account share their listeners.
func (s *relayedSession) Follow(f imaprelay.Follower) {
	s.mu.Lock()
	s.follower = f
	s.mu.Unlock()

	a := s.account
	a.relays.mu.Lock()
	defer a.relays.mu.Unlock()
	if a.stops != nil || len(a.sessions) == 0 {
		return
	}
	names := []string{strings.ToLower(s.loginName), strings.ToLower(s.user), strings.ToLower(a.name)}
	slices.Sort(names)
	listen, handle := a.relays.store.o.Listen, a.onEvents
	for _, name := range slices.Compact(names) {
		a.stops = append(a.stops, listen(hintKey(name), handle, func() {})) // the next listener learns of a loss too
	}
	a.stops = append(a.stops, listen(a.id, handle, a.onLoss))
}

// onEvents passes hints to the sessions in their mailboxes.
func (a *relayedAccount) onEvents(events []mailbox.Event) {
	for _, s := range a.relays.sessionsOf(a.id) {
		f := s.currentFollower()
		if f == nil {
			continue
		}
		selected := f.Selected()
		if slices.ContainsFunc(events, func(e mailbox.Event) bool { return s.concerns(&e, selected) }) {
			f.Hint()
		}
	}
}

// onLoss follows a time in which hints may have been missed.
func (a *relayedAccount) onLoss() {
	for _, s := range a.relays.sessionsOf(a.id) {
		if f := s.currentFollower(); f != nil && f.Selected().Name != "" {
			f.Hint()
		}
	}
}

func (s *relayedSession) currentFollower() imaprelay.Follower {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.follower
}

// concerns reports whether an event is another session's hint for the selected mailbox. The changes
// that watchers publish are none: the server has told them to this session at the same time.
func (s *relayedSession) concerns(e *mailbox.Event, selected imaprelay.Mailbox) bool {
	a := s.account
	switch e.Kind {
	case mailbox.EventDeleted, mailbox.EventRenamed:
	case mailbox.EventChanged:
		if !IsHint(e) || e.Change.Line == s.lastHint.Load() {
			return false
		}
	default:
		return false
	}
	switch {
	case selected.Name == "":
		return false
	case e.Mailbox == mailbox.ID(e.Account):
		return true // a filter may have filed the delivery anywhere
	case e.Account != a.id:
		return e.Mailbox == a.nameID(selected.Name, 0)
	case selected.ID != "" && e.Mailbox == a.objectID(selected.ID):
		return true
	}
	return e.Mailbox == a.nameID(selected.Name, selected.UIDValidity)
}
