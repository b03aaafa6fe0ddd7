package upstream

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
)

// A session outlasts a restart of its server, which may then lack capabilities. Clients cannot be told, and
// a server runs the lines of a literal as commands if it does not know the command before it. So the session
// ends if its clients were offered such a capability. Otherwise it only stops using them.

// capabilities returns the capabilities that the session uses. The caller must not change them.
func (sess *session) capabilities() imap.CapSet {
	if remaining := sess.remainingCaps.Load(); remaining != nil {
		return *remaining
	}
	return sess.caps
}

// adaptTo implements connpool.Adapter.
func (sess *session) adaptTo(p *connpool.Profile, holders []mailbox.CredentialHolder) bool {
	next := &session{caps: remainingCaps(sess.caps, p.Caps), namesOnly: sess.namesOnly}
	next.qresync = sess.qresync && p.QResync

	// Watchers and the IDs of mailboxes rely on these, even if they are hidden from clients.
	const essential = mailstore.ModSeqs | mailstore.ObjectIDs
	lost := next.lacks() &^ sess.lacks()
	if lost&essential != 0 {
		return false
	}
	client := firstClient(holders)
	if client == nil && lost != 0 { // one may be completing its login
		return false
	}
	if client != nil && sess.offersMoreThan(next, client) {
		return false
	}
	sess.remainingCaps.Store(&next.caps)
	return true
}

// firstClient returns nil if there are only watches. All clients of a session have the same capabilities.
func firstClient(holders []mailbox.CredentialHolder) mailstore.BackendClient {
	for _, holder := range holders {
		if client, isClient := holder.(mailstore.BackendClient); isClient {
			return client
		}
	}
	return nil
}

// offersMoreThan reports whether a client has a capability that it would not get from another session.
func (sess *session) offersMoreThan(other *session, client mailstore.BackendClient) bool {
	others := client.Offers(other.lacks(), other.capabilities())
	isMissing := func(name imap.Cap) bool { return !slices.Contains(others, name) }
	return slices.ContainsFunc(client.Offers(sess.lacks(), sess.capabilities()), isMissing)
}

// remainingCaps returns the first capabilities that a server still has, with its present APPENDLIMIT.
func remainingCaps(first, present imap.CapSet) imap.CapSet {
	remaining := imap.CapSet{}
	for name := range first {
		if present.Has(name) {
			remaining[name] = struct{}{}
		}
	}
	for name := range present {
		if strings.HasPrefix(string(name), "APPENDLIMIT=") {
			remaining[name] = struct{}{}
		}
	}
	return remaining
}
