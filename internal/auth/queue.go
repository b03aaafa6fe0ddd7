package auth

import (
	"context"
	"sync"
)

// A queue lets logins with the same name and password take turns. After a restart all devices of a
// user log in at the same time. Then only the first of these logins has to compute the hash, and the
// others find the user in the cache. The zero value is empty.
type queue struct {
	mu    sync.Mutex
	first map[fingerprint]chan struct{} // closed when the first login has ended
}

// enter returns immediately for the first login with this fingerprint. Otherwise it waits until the
// first login has left, or until ctx ends, and reports that it has waited. The caller must call
// leave after the login.
func (q *queue) enter(ctx context.Context, f fingerprint) (waited bool, leave func()) {
	ended, isFirst := q.join(f)
	if isFirst {
		return false, func() { q.remove(f) }
	}
	select {
	case <-ended:
	case <-ctx.Done():
	}
	return true, func() {}
}

func (q *queue) join(f fingerprint) (ended <-chan struct{}, isFirst bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ended, found := q.first[f]; found {
		return ended, false
	}
	if q.first == nil {
		q.first = make(map[fingerprint]chan struct{})
	}
	q.first[f] = make(chan struct{})
	return q.first[f], true
}

func (q *queue) remove(f fingerprint) {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(q.first[f])
	delete(q.first, f)
}
