package upstream

import (
	"math/rand/v2"

	"github.com/starling-mail/starling/mailbox"
)

// Watch implements mailstore.Watched. id is a mailbox's TrackedID.
func (s *Store) Watch(id mailbox.ID) (stop func()) {
	s.countWatch(id, 1)
	return func() { s.countWatch(id, -1) }
}

func (s *Store) countWatch(id mailbox.ID, delta int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watches[id] += delta
	if s.watches[id] == 0 {
		delete(s.watches, id)
	}
	s.countScope(scopeOf(id), delta)
	if b := s.tracked[id]; b != nil {
		s.adjustWatcher(b)
	}
}

// adjustWatcher starts or stops the watcher of a mailbox, as far as it is needed. mu is held.
func (s *Store) adjustWatcher(b *box) {
	selected := s.watches[b.trackedID] > 0
	needed := s.tracked[b.trackedID] == b && (selected || b.held) && !s.closed
	w := b.currentWatcher()
	switch {
	case needed && w != nil:
		w.setSelected(selected)
		b.lastResync = nil
	case needed:
		b.generation.Store(rand.Uint64())
		w = s.newWatcher(b)
		w.selected = selected
		b.setWatcher(w)
		s.election.Watch(b.ID, b.Line)
		s.electPublisher(b.ID)
		w.start(&s.watchers)
	case w != nil && s.awaitsLastResync(b, w):
	case w != nil:
		b.lastResync = nil
		w.stop()
		b.setWatcher(nil)
		s.setCandidate(b, false)
		b.isPublisher.Store(false)
		s.election.Unwatch(b.ID)
		s.electPublisher(b.ID)
	}
}

func (b *box) setWatcher(w *mailboxWatcher) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.watcher = w
}
