package upstream

import (
	"github.com/starling-mail/starling/mailbox"
)

// leaderChanged is called when this node has won or lost the election for a mailbox.
func (s *Store) leaderChanged(id mailbox.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.electPublisher(id)
}

// failingChanged implements host.
func (s *Store) failingChanged(b *box) { s.leaderChanged(b.ID) }

// candidate returns the mailbox in the session that would publish its changes on this node, or nil if
// no watcher works. mu is held.
func (s *Store) candidate(id mailbox.ID) (choice *box) {
	for _, b := range s.boxes[id] {
		w := b.currentWatcher()
		if w != nil && !w.failing.Load() && (choice == nil || b.isCandidate.Load()) {
			choice = b
		}
	}
	return choice
}

// electPublisher decides which session on this node publishes the changes of a mailbox, if any. mu is
// held.
func (s *Store) electPublisher(id mailbox.ID) {
	choice := s.candidate(id)
	s.election.SetAble(id, choice != nil)
	leads := s.election.Leads(id)
	for _, b := range s.boxes[id] {
		w := b.currentWatcher()
		stays := choice == nil && b.isCandidate.Load() // it will find the changes when it recovers
		isCandidate := w != nil && (b == choice || stays)
		s.setCandidate(b, isCandidate)
		publishes := leads && isCandidate
		published := b.isPublisher.Swap(publishes)
		if publishes && !published {
			w.announceAgain()
		}
	}
}

// setCandidate says whether the changes of b stand for this node in the election. mu is held.
func (s *Store) setCandidate(b *box, isCandidate bool) {
	was := b.isCandidate.Swap(isCandidate)
	if was && !isCandidate {
		s.election.EndSubmitter(b.ID)
	}
}

// submit gives a change to the election, and reports whether the caller must publish it.
func (s *Store) submit(b *box, e mailbox.Event) (publish bool) {
	s.mu.Lock() // so that b does not become the candidate just before Keep
	defer s.mu.Unlock()
	if b.isCandidate.Load() {
		return s.election.Submit(e)
	}
	s.election.Keep(e)
	return false
}
