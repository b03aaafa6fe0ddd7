package auth

import (
	"context"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
)

// TestLoginsTogether logs in with many devices of one user at the same time. The hash of the right
// password is computed once. A wrong password is checked for each device, as if it came alone.
func TestLoginsTogether(t *testing.T) {
	const devices = 20
	for password, want := range map[string]struct{ logins, hashes int }{"secret": {devices, 1}, "wrong": {0, devices}} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
			budget := s.Authenticator.o.Hasher.budget
			if err := s.Authenticator.o.Hasher.memory.Acquire(t.Context(), budget); err != nil { // no hash can be computed yet
				t.Fatal(err)
			}
			before := s.Authenticator.o.Hasher.counters.done.Load()
			var mu sync.Mutex
			logins := 0
			var all sync.WaitGroup
			for range devices {
				all.Go(func() {
					if _, err := s.tryPassword(context.Background(), netip.Addr{}, "alice", password); err == nil {
						mu.Lock()
						logins++
						mu.Unlock()
					}
				})
			}
			synctest.Wait()
			s.Authenticator.o.Hasher.memory.Release(budget)
			all.Wait()
			if hashes := int(s.Authenticator.o.Hasher.counters.done.Load() - before); logins != want.logins || hashes != want.hashes {
				t.Errorf("password %q: %d logins and %d computed hashes, want %+v", password, logins, hashes, want)
			}
			if len(s.queue.first) > 0 {
				t.Error("a login is still in the queue")
			}
		})
	}
}

// TestLeaveQueue lets a login end while it waits for another one.
func TestLeaveQueue(t *testing.T) {
	q := new(queue)
	waited, leave := q.enter(t.Context(), fingerprint{1})
	if waited {
		t.Error("the first login waited")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if waited, _ := q.enter(ctx, fingerprint{1}); !waited {
		t.Error("the second login did not wait")
	}
	leave()
	if waited, leave := q.enter(t.Context(), fingerprint{1}); waited {
		t.Error("a login waited for one that has ended")
	} else {
		leave()
	}
}
