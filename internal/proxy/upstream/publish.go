package upstream

import (
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/mailbox"
)

// A change of a mailbox causes three kinds of events:
//
//   - Each session that watches the mailbox sends its own Change to its own tracker, on this node.
//   - A session whose client has made the change sends a hint to all others, on all nodes. They resync
//     at once, instead of waiting for the server's report (writehint.go).
//   - One session in the cluster, the publisher, publishes its Changes for webhooks. No client waits
//     for it or for its election (publisher.go).

// publishChange implements host.
func (s *Store) publishChange(b *box, c *mailbox.Change) {
	e := b.event(mailbox.EventChanged) // with the name, which nobody can look up after the client's logout
	e.Change = c
	public := b.isPublisher.Load()
	onlyProgress := changeform.LacksPrev(c)
	if !onlyProgress {
		e = b.withEventID(e)
		public = s.submit(b, e)
	}
	s.publishEvent(b, e, public)
}

// publishEnd publishes that a mailbox was deleted, renamed or replaced.
func (s *Store) publishEnd(b *box, e mailbox.Event) {
	s.publishEvent(b, e, !b.endIsKnown.Load())
}

// publishEvent passes an event to the tracker and the subscribers of the mailbox's session, and to all
// nodes if it is public.
func (s *Store) publishEvent(b *box, e mailbox.Event, public bool) {
	s.mu.Lock()
	group := b.session.watcher
	s.mu.Unlock()
	s.tellTracker(b, e)
	onlyProgress := e.Change != nil && changeform.LacksPrev(e.Change)
	if group != nil && !onlyProgress {
		group.noteChange(toLocalName(b.name, b.session.delimiter))
	}
	if public {
		s.publish([]mailbox.Event{e})
	}
}

// tellTracker passes an event to the tracker of the mailbox's session, and reports whether there is one.
func (s *Store) tellTracker(b *box, e mailbox.Event) bool {
	s.mu.Lock()
	tracked := s.watches[b.trackedID] > 0
	s.mu.Unlock()
	if tracked {
		s.o.Here([]mailbox.Event{b.forTracker(e)})
	}
	return tracked
}

// forTracker returns the copy of an event that only the mailbox's tracker gets.
func (b *box) forTracker(e mailbox.Event) mailbox.Event {
	e.Mailbox = b.trackedID
	e.Account = mailbox.AccountID(b.trackedID) // the listeners of the account must not get it
	return e
}

// publish publishes events for all nodes and for webhooks.
func (s *Store) publish(events []mailbox.Event) {
	if s.hasListeners() {
		s.addUserNames(events)
	}
	s.o.Publish(events)
	if s.o.Listen == nil {
		s.tellSessions(events)
	}
}

func (s *Store) addUserNames(events []mailbox.Event) {
	for i := range events {
		if acc := s.account(events[i].Account); acc != nil {
			events[i].UserName = acc.user
		}
	}
}

func (s *Store) hasListeners() bool { return s.o.HasListeners != nil && s.o.HasListeners() }

// hasConsumers reports whether changes must be published even if no client waits for them.
func (s *Store) hasConsumers() bool { return !s.o.NoWebhooks || s.hasListeners() }

// noteChange tells the subscribers of a change that the session has found.
func (a *accountWatcher) noteChange(name string) {
	a.mu.Lock()
	for _, m := range a.members {
		if m.name == name {
			m.reported = time.Now()
		}
	}
	subscribers := slices.Clone(a.subscribers)
	a.mu.Unlock()
	for _, sub := range subscribers {
		sub.tell(name)
	}
}
