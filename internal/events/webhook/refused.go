package webhook

import (
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

// If the record of an event is dropped, its next refusal counts as the first.
const (
	refusedLife = 24 * time.Hour
	maxRefused  = 10_000
)

// refusedEvents tells a receiver that answers 401 or 404 to all events from one that refuses a certain
// event. Requests are numbered, because one that began before a refusal may be accepted after it.
type refusedEvents struct {
	mu           sync.Mutex
	begun        uint64                       // the number of the latest request
	lastAccepted uint64                       // the highest number of an accepted request
	since        lru.Expiring[string, uint64] // begun at an event's first refusal, by the event's ID
}

func newRefusedEvents() *refusedEvents {
	return &refusedEvents{since: lru.Expiring[string, uint64]{Life: refusedLife, Max: maxRefused}}
}

// begin returns the number of a new request.
func (r *refusedEvents) begin() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.begun++
	return r.begun
}

func (r *refusedEvents) accepted(id string, request uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastAccepted = max(r.lastAccepted, request)
	r.since.Remove(id)
}

// add records a refusal, and reports whether the receiver has accepted another event since the first
// refusal of this one.
func (r *refusedEvents) add(id string) (othersAccepted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	since, known := r.since.Get(id)
	if !known {
		r.since.Put(id, r.begun)
		return false
	}
	return r.lastAccepted > since
}
