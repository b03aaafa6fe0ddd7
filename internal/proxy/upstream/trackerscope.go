package upstream

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
)

// A trackerScope is the second half of each ID under which trackers know the mailboxes of one session.
// Trackers outlive their session. A later one with the same account and password takes over the scope,
// also from a new address, and so asks the server only for the changes since then.
//
// A scope is free once its session has ended and all views of its trackers are closed. A tracker
// with an open view assumes that it has missed no change, and the view's client must not read
// through the connections of another session.
type trackerScope [scopeSize]byte

const scopeSize = len(mailbox.ID{}) / 2

// trackedID returns box.trackedID for one of the session's mailboxes.
func (sess *session) trackedID(id mailbox.ID) mailbox.ID {
	parts := []string{"starling tracked box", hex.EncodeToString(sess.scope[:]), id.String()}
	if g := sess.generation.Load(); g != nil {
		if tracked, kept := g.keptIDs[id]; kept {
			return tracked
		}
		parts = append(parts, fmt.Sprint(g.number))
	}
	tracked := hash(parts...)
	copy(tracked[scopeSize:], sess.scope[:])
	return tracked
}

// scopeOf returns the scope of a box.trackedID.
func scopeOf(id mailbox.ID) trackerScope { return trackerScope(id[scopeSize:]) }

// A visitor is the hash of an account, a password and a client's address.
type visitor [16]byte

// maxVisitors limits Store.lastScopes to about 8 MB. A forgotten address counts as new.
const maxVisitors = 1 << 16

// chooseScope returns the scope for a new session. A known address never gets older trackers than it had
// last time: those may be for other mailboxes, or may have missed a restore of the backend. mu is held.
func (s *Store) chooseScope(acc *userAccount, cr *connpool.Credential, remote netip.Addr) trackerScope {
	key := hash("starling visitor", acc.id.String(), fmt.Sprint(cr.Key(), " ", remote))
	scope := s.lastScopes.Limited(visitor(key), maxVisitors)
	switch {
	case *scope == trackerScope{}:
		*scope = s.firstFreeScope(acc, cr)
	case !s.isFree(acc, *scope):
		_, _ = rand.Read(scope[:]) // never fails
	}
	return *scope
}

// firstFreeScope chooses among the scopes that all addresses with a credential's password share. mu is held.
func (s *Store) firstFreeScope(acc *userAccount, cr *connpool.Credential) trackerScope {
	for number := 0; ; number++ {
		scope := scopeOf(hash("starling tracker scope", acc.id.String(), fmt.Sprint(cr.Key(), " ", number)))
		if s.isFree(acc, scope) {
			return scope
		}
	}
}

// isFree reports whether neither a view nor a session uses a scope. mu is held.
func (s *Store) isFree(acc *userAccount, scope trackerScope) bool {
	uses := func(sess *session) bool { return sess.scope == scope }
	return s.scopes[scope] == 0 && !slices.ContainsFunc(acc.sessions, uses)
}

// countScope records that a tracker has got its first view, or has lost its last one. mu is held.
func (s *Store) countScope(scope trackerScope, delta int) {
	s.scopes[scope] += delta
	if s.scopes[scope] == 0 {
		delete(s.scopes, scope)
	}
}
