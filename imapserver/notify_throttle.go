package imapserver

import "time"

const (
	// listingPauseFactor is the pause after a listing, as a multiple of the listing's duration.
	listingPauseFactor = 9
	// maxListingPause keeps a store that was slow once from delaying notifications for long.
	maxListingPause = time.Second
)

// A listingThrottle limits the share of its time in which a follower lists all mailboxes. Otherwise
// a SETACL for each folder would take a time that grows with the square of their number.
// Only the owner of the connection uses it.
type listingThrottle struct {
	next  time.Time   // when the next listing may begin
	timer *time.Timer // nil until a listing is delayed
}

// record notes a listing that has just finished.
func (t *listingThrottle) record(took time.Duration) {
	t.next = time.Now().Add(min(listingPauseFactor*took, maxListingPause))
}

// delay reports whether a listing must wait. If so, wake is called when it may begin.
func (t *listingThrottle) delay(wake func()) bool {
	wait := time.Until(t.next)
	if wait <= 0 {
		return false
	}
	t.stop()
	t.timer = time.AfterFunc(wait, wake)
	return true
}

// stop cancels the call that delay has scheduled.
func (t *listingThrottle) stop() {
	if t.timer != nil {
		t.timer.Stop()
	}
}
