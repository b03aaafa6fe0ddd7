package imapimport

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// Some servers show only the newest messages of a folder: Gmail 1,000 to 10,000, as the user has
// chosen, and Yahoo 10,000. Each new message then hides an old one. So a message that the server no
// longer shows was not necessarily deleted.

const (
	// showStep is the smallest known limit for the messages that a server shows in a folder. All
	// other known limits are multiples of it.
	showStep = 1000
	// showSlack is the number of messages that may have been deleted since the server has selected
	// the messages to show. It shows so many messages less than its limit.
	showSlack = 50
)

// atLimit reports whether a folder with this number of visible messages may have hidden messages.
func atLimit(visible uint32) bool {
	return visible >= showStep-showSlack && (visible+showSlack)%showStep <= showSlack
}

// deletedOf divides the recorded messages that the server does not show. The first set has the
// messages that were certainly deleted. The messages in the second set may only be hidden.
// visibleBefore is the number of visible messages in an earlier run, or 0.
func deletedOf(r *record, visible imap.UIDSet, visibleBefore uint32) (deleted, doubtful imap.UIDSet) {
	count := uidset.Count(visible)
	for _, p := range r.messages {
		switch {
		case visible.Contains(p.there):
		case atLimit(count):
			doubtful.AddNum(p.there)
		case count < showStep, count < visibleBefore, p.there > visible[0].Start:
			deleted.AddNum(p.there)
		default: // older than all visible messages, in a folder that has grown
			doubtful.AddNum(p.there)
		}
	}
	return deleted, doubtful
}
