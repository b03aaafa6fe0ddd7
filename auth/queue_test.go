package auth

import (
	"context"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/base/admission"
	"github.com/starling-mail/starling/internal/base/departure"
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
					if _, err := s.Login(context.Background(), netip.Addr{}, "alice", password); err == nil {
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

// TestNoHashForClientsThatHaveLeft: their attempts count, because a right password might not have waited.
func TestNoHashForClientsThatHaveLeft(t *testing.T) {
	for _, left := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestServer(t, func(*Options) {})
			h := s.Authenticator.o.Hasher
			h.clients = admission.NewFixed(1)
			done, _ := h.clients.Await(t.Context(), admission.LaterStep, 0)
			time.AfterFunc(departure.Grace, done)
			before := h.counters.done.Load()

			ctx := departure.With(t.Context(), func() bool { return left })
			_, err := s.Login(ctx, netip.MustParseAddr("192.0.2.1"), "alice", "secret")
			hashed := h.counters.done.Load() > before
			counted, _ := s.Authenticator.Unlock(t.Context(), "", netip.MustParsePrefix("192.0.2.1/32"))
			if (err != nil) != left || hashed == left || counted != left {
				t.Errorf("left %v: %v, hashed %v, counted %v", left, err, hashed, counted)
			}
		})
	}
}
