package upstream

import (
	"math/rand/v2"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// IsHint reports whether e only makes sessions check for changes.
func IsHint(e *mailbox.Event) bool {
	return e.Change != nil && changeform.IsHint(e.Change)
}

// tellOthers sends a hint after a client's write. written is nil if the messages are not known.
func (s *Store) tellOthers(b *box, written imap.UIDSet) {
	if b.session.unstableUIDs {
		return // the others would scan the mailbox during the next STORE
	}
	hint := changeform.WriteHint(b.ID, b.Account, rand.Uint64(), bounded(written))
	b.lastHint.Store(hint)
	events := []mailbox.Event{mailbox.ChangeEvent(hint)}
	s.o.Hints(events)
	if s.o.Listen == nil {
		s.tellSessions(events)
	}
}

// tellSessions passes the events of one account to its sessions on this node, in place of
// StoreOptions.Listen.
func (s *Store) tellSessions(events []mailbox.Event) {
	var groups []*accountWatcher
	s.mu.Lock()
	if acc := s.accounts[events[0].Account]; acc != nil {
		for _, sess := range acc.sessions {
			if sess.watcher != nil {
				groups = append(groups, sess.watcher)
			}
		}
	}
	s.mu.Unlock()
	for _, group := range groups {
		group.onEvents(events)
	}
}

// onEvents takes the public events of the account for hints. They may come from a session with other
// rights or other mail, so only their mailbox IDs count.
func (a *accountWatcher) onEvents(events []mailbox.Event) {
	for _, e := range events {
		trackedID := a.session.trackedID(e.Mailbox)
		a.store.mu.Lock()
		b := a.store.tracked[trackedID]
		a.store.mu.Unlock()
		if b != nil {
			a.onEvent(b, e)
		}
	}
}

func (a *accountWatcher) onEvent(b *box, e mailbox.Event) {
	w := b.currentWatcher()
	switch e.Kind {
	case mailbox.EventDeleted, mailbox.EventRenamed, mailbox.EventUIDValidityChanged:
		b.endIsKnown.Store(true)
		if w != nil {
			w.recheck()
		}
	case mailbox.EventChanged:
		a.store.election.Observe(e)
		c := e.Change
		isHint := IsHint(&e)
		switch {
		case w == nil:
			a.deliver(report{name: toLocalName(b.name, b.session.delimiter)})
		case isHint && c != b.lastHint.Load():
			a.session.Hint()
			w.request(resyncRequest{urgency: urgent, written: c.Added, hinted: true})
		case a.session.unstableUIDs && len(c.Added) == 0: // the event of a STORE must not act as a hint
		case !isHint && !b.isPublisher.Load() && a.lacksIdle(w) && !w.knows(&imapclient.StatusData{HighestModSeq: c.ModSeq}):
			w.scheduleResync(nil)
		}
	}
}

// lacksIdle reports whether another session may learn of changes earlier than w.
func (a *accountWatcher) lacksIdle(w *mailboxWatcher) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.member(w)
	return m != nil && (a.polls(m) || !w.inIdle.Load())
}
