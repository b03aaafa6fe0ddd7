package auth

import (
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
)

// leaveHashQueue logs in with a client that hangs up while it waits for its hash.
func leaveHashQueue(t *testing.T, a *Authenticator, user, password string) {
	t.Helper()
	h := a.o.Hasher
	h.clients = admission.NewCPUBound(1)
	done, _ := h.clients.Await(t.Context(), admission.LaterStep, 0)
	time.AfterFunc(time.Minute, done)
	before := h.counters.done.Load()
	_, err := a.tryPassword(admission.WithClient(t.Context(), func() bool { return true }), testRemote, user, password)
	if hashes := h.counters.done.Load() - before; !errors.Is(err, admission.ErrLeft) || hashes > 0 {
		t.Fatalf("error %v after %d hashes", err, hashes)
	}
}

// guessesAtTestRemote returns the wrong passwords that a node has counted there.
func guessesAtTestRemote(a *Authenticator) (count int, first uint64) {
	a.throttle.mu.Lock()
	defer a.throttle.mu.Unlock()
	f := a.throttle.recent(subject{scope: scopeAddress, address: a.throttle.prefix(testRemote)}, time.Now())
	if f == nil {
		return 0, 0
	}
	return f.excess + addressAllowance, f.guesses[0]
}

func TestDroppedLoginsCountOnlyAfterAMiss(t *testing.T) {
	for name, c := range map[string]struct {
		cached, remembered bool // alice's password
		expired            bool // the entry of the cache
		user               string
		passwords          []string
		want               int
	}{
		"a right password":            {user: "alice", passwords: []string{"secret", "secret"}},
		"guesses that reveal nothing": {user: "alice", passwords: []string{"a", "b"}},
		"another user's password":     {cached: true, remembered: true, user: "bob", passwords: []string{"secret"}},
		"a cached password":           {cached: true, user: "alice", passwords: []string{"a", "b"}, want: 2},
		"an expired entry":            {cached: true, expired: true, user: "alice", passwords: []string{"a", "b"}},
		"a remembered password":       {remembered: true, user: "al", passwords: []string{"a", "b"}, want: 2},
		"retries":                     {remembered: true, user: "alice", passwords: []string{"a", "a", "a"}, want: 1},
		"a login that has failed":     {user: "nobody", passwords: []string{"a", "b", "a"}, want: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, nodes := newTestCluster(t, 2)
			node := nodes[0]
			if _, err := s.Add(t.Context(), NewUser{Name: "bob", Password: "secret"}); err != nil {
				t.Fatal(err)
			}
			if _, err := node.tryPassword(t.Context(), netip.Addr{}, "alice", "secret"); err != nil {
				t.Fatal(err)
			}
			if c.expired {
				time.Sleep(node.cache.life)
			}
			if !c.cached {
				node.ForgetAll()
			}
			if !c.remembered {
				node.o.Hasher.logins.ForgetPasswords(s.alice.Name)
			}
			for _, password := range c.passwords {
				leaveHashQueue(t, node, c.user, password)
			}
			time.Sleep(time.Second)

			here, fingerprintHere := guessesAtTestRemote(node)
			there, fingerprintThere := guessesAtTestRemote(nodes[1])
			if here != c.want || there != c.want {
				t.Errorf("%s: the nodes count %d and %d guesses, want %d", name, here, there, c.want)
			}
			if here > 0 && fingerprintHere == fingerprintThere {
				t.Errorf("%s: the fingerprint has left the node", name)
			}
		})
	}
}

func TestWaitingLoginsHoldNoSlot(t *testing.T) {
	for wait, c := range map[string]struct{ earlier []string }{
		"for a hash":             {},
		"after a wrong password": {[]string{"other"}},
		"after a repetition":     {[]string{"wrong", "wrong"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestServer(t, nil)
			for _, password := range c.earlier {
				s.login(t, password)
			}
			s.Authenticator.o.Hasher.clients = admission.NewCPUBound(0)
			released := false
			ctx := admission.WithClient(t.Context(), func() bool { return false })
			go s.tryPassword(admission.WithSlot(ctx, func() { released = true }), testRemote, "alice", "wrong")
			synctest.Wait()
			if !released {
				t.Errorf("a login that waits %s holds its slot", wait)
			}
		})
	}
}

func TestDelayedRefusalHoldsNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusal := &RefusedError{Err: ErrCredentials, Wait: time.Minute}
		s := newTestServer(t, func(o *Options) { o.Upstreams = &fakeUpstreams{err: refusal} })
		released := false
		ctx := admission.WithSlot(t.Context(), func() { released = true })
		go s.tryPassword(ctx, testRemote, "bob@far.example", "wrong")
		synctest.Wait()
		if !released {
			t.Error("the login holds its slot")
		}
	})
}
