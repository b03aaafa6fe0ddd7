package upstream

import (
	"encoding/hex"
	"fmt"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
)

// A trackerScope is the second half of each ID under which trackers know the mailboxes of one session.
// Trackers outlive their session. A later one with the same account and password takes over the scope,
// whatever its address, and so asks the server only for the changes since then.
//
// A scope is free once its session has ended and all views of its trackers are closed. A tracker
// with an open view assumes that it has missed no change, and the view's client must not read
// through the connections of another session.
type trackerScope [scopeSize]byte

const scopeSize = len(mailbox.ID{}) / 2

// trackedID returns box.trackedID for one of the session's mailboxes.
func (sess *session) trackedID(id mailbox.ID) mailbox.ID {
	tracked := hash("starling tracked box", hex.EncodeToString(sess.scope[:]), id.String())
	copy(tracked[scopeSize:], sess.scope[:])
	return tracked
}

// scopeOf returns the scope of a box.trackedID. For other IDs, the result belongs to no session.
func scopeOf(id mailbox.ID) trackerScope { return trackerScope(id[scopeSize:]) }

// freeScope returns the first free scope for a credential's password. mu is held.
func (s *Store) freeScope(acc *userAccount, cr *connpool.Credential) trackerScope {
	running := make(map[trackerScope]bool)
	for _, sess := range acc.sessions {
		running[sess.scope] = true
	}
	for number := 0; ; number++ {
		scope := scopeOf(hash("starling tracker scope", acc.id.String(), fmt.Sprint(cr.Key(), " ", number)))
		if !running[scope] && s.scopes[scope] == 0 {
			return scope
		}
	}
}

// countScope records that a tracker has got its first view, or has lost its last one. mu is held.
func (s *Store) countScope(scope trackerScope, delta int) {
	s.scopes[scope] += delta
	if s.scopes[scope] == 0 {
		delete(s.scopes, scope)
	}
}
