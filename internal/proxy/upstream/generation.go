package upstream

import (
	"math/rand/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A generation is the time that a session spends at one server of a pool. Each server may have
// mod-sequences of its own, so trackers and cached listings of one generation serve no other. A generation
// never changes.
type generation struct {
	// number is a part of the IDs of trackers, and of session.cacheOwner. Sessions that begin at the same
	// server share it, until their account moves.
	number uint64
	// keptIDs has box.trackedID of the mailboxes that were watched during the move, by box.ID.
	keptIDs map[mailbox.ID]mailbox.ID
}

// A generationKey is the hash of an account and a server.
type generationKey [16]byte

// generationKey returns the key for the account's present server. Store.mu is held.
func (acc *userAccount) generationKey() generationKey {
	return hash("starling generation", acc.id.String(), acc.affinity.place.Address)
}

// firstGeneration returns the generation of a new session, or nil if it cannot move. mu is held.
func (s *Store) firstGeneration(acc *userAccount) *generation {
	if acc.affinity == nil || acc.affinity.place.Relocator == nil {
		return nil
	}
	number := s.generations.Limited(acc.generationKey(), maxVisitors)
	if *number == 0 {
		*number = rand.Uint64()
	}
	return &generation{number: *number}
}

// cacheOwner identifies the session's credential and generation in caches that outlive them.
func (sess *session) cacheOwner() uint64 {
	if g := sess.generation.Load(); g != nil {
		return sess.Credential.Key() + g.number
	}
	return sess.Credential.Key()
}

// endGeneration forgets all that an account knows from its server, except for the watched mailboxes. The
// account has no connection.
func (s *Store) endGeneration(acc *userAccount) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.generations.Remove(acc.generationKey())
	for _, sess := range acc.sessions {
		next := &generation{number: rand.Uint64(), keptIDs: map[mailbox.ID]mailbox.ID{}}
		for _, b := range sess.boxes {
			if b.currentWatcher() == nil {
				s.drop(b)
			} else {
				next.keptIDs[b.ID] = b.trackedID
			}
		}
		sess.generation.Store(next)
	}
}

// reloadTrackers makes the trackers of a session drop their cached flags and mod-sequences. A tracker does so
// when it reads a snapshot, which any Change of another epoch causes. The flags of mirrors were compared.
func (s *Store) reloadTrackers(sess *session) {
	for _, b := range s.knownBoxes(sess) {
		if !b.serverNumbersChanges() {
			continue
		}
		e := b.event(mailbox.EventChanged)
		e.Change = b.progressChange(progress{epoch: ^b.Line, modseq: 1})
		s.o.Here([]mailbox.Event{b.forTracker(e)})
	}
}
