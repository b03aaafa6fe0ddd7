package auth

import (
	"context"
	"sync"
)

// A queue lets logins with the same name and password take turns. After a restart all devices of a
// user log in at the same time. Then only the first of these logins has to compute the hash, and the
// others find the user in the cache.
type queue struct {
	first sync.Map // for each seal, a channel that is closed when its first login has ended
}

// enter returns immediately for the first login with this seal. The caller must call leave after the
// login. Otherwise enter waits until the first login has left, or until ctx ends, and reports that
// it has waited.
func (q *queue) enter(ctx context.Context, s seal) (waited bool, leave func()) {
	ended := make(chan struct{})
	if first, waits := q.first.LoadOrStore(s, ended); waits {
		select {
		case <-first.(chan struct{}):
		case <-ctx.Done():
		}
		return true, func() {}
	}
	return false, func() {
		q.first.Delete(s)
		close(ended)
	}
}
