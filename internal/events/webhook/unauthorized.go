package webhook

import (
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

// If the record of an event is dropped, its next 401 counts as the first.
const (
	unauthorizedLife = 24 * time.Hour
	maxUnauthorized  = 10_000
)

// unauthorizedEvents tells a receiver that has another key from one that answers 401 to a certain
// event. Requests are numbered, because one that began before a 401 may be accepted after it.
type unauthorizedEvents struct {
	mu           sync.Mutex
	begun        uint64                       // the number of the latest request
	lastAccepted uint64                       // the highest number of an accepted request
	since        lru.Expiring[string, uint64] // begun at an event's first 401, by the event's ID
}

func newUnauthorizedEvents() *unauthorizedEvents {
	return &unauthorizedEvents{since: lru.Expiring[string, uint64]{Life: unauthorizedLife, Max: maxUnauthorized}}
}

// begin returns the number of a new request.
func (u *unauthorizedEvents) begin() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.begun++
	return u.begun
}

func (u *unauthorizedEvents) accepted(id string, request uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.lastAccepted = max(u.lastAccepted, request)
	u.since.Remove(id)
}

// refused records a 401, and reports whether the receiver has accepted another event since the first
// 401 for this one.
func (u *unauthorizedEvents) refused(id string) (othersAccepted bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	since, known := u.since.Get(id)
	if !known {
		u.since.Put(id, u.begun)
		return false
	}
	return u.lastAccepted > since
}
