package auth

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/mailbox"
)

var errOutage = &mailbox.Error{Kind: mailbox.Unavailable, Op: "read the store"}

// failAfter lets the store fail after this number of further reads.
func (f *fakeStore) failAfter(reads int) {
	f.fail = nil
	f.asked = 0
	f.read = func() {
		if f.count() >= reads {
			f.fail = errOutage
		}
	}
	f.read()
}

// TestOutageAtEachRead: an operation reports the outage and changes nothing, whichever read fails first.
func TestOutageAtEachRead(t *testing.T) {
	for name, operate := range map[string]func(*testServer) error{
		"import": func(s *testServer) error {
			users := []ListedUser{{Name: "zed", Aliases: []string{"zulu"}}}
			return second(s.Import(t.Context(), users, FailExisting, false))
		},
		"add": func(s *testServer) error {
			return second(s.Add(t.Context(), NewUser{Name: "ape"}))
		},
		"aliases": func(s *testServer) error {
			return s.SetAliases(t.Context(), "alice", []string{"ape"})
		},
	} {
		healthy := newTestServer(t, nil)
		succeed(t, operate(healthy))
		for reads := range healthy.store.count() {
			s := newTestServer(t, nil)
			s.store.failAfter(reads)
			err := operate(s)
			if !errors.Is(err, errOutage) || len(s.store.users) != 1 || s.store.users[s.alice.Name].Aliases[0] != s.alice.Aliases[0] {
				t.Errorf("%s, after %d reads: got %v and the users %v", name, reads, err, s.store.users)
			}
		}
	}
}

// TestSCRAMDuringOutage: the client must not hear that its password is wrong.
func TestSCRAMDuringOutage(t *testing.T) {
	s := newSCRAMServer(t, func(o *Options) { o.Throttle.Disabled = true })
	s.store.fail = errOutage
	s.store.read = func() { s.store.fail = nil }
	err := talk(t, s, SCRAM, Exchange{}, scramClient(t, "alice", scramPassword, "").NewConversation())
	if !errors.Is(err, errOutage) {
		t.Errorf("got %v, want %v", err, errOutage)
	}
}

// TestEndedCheckDelaysNobody: a check that has no result must not count as running.
func TestEndedCheckDelaysNobody(t *testing.T) {
	for name, check := range map[string]func() error{
		"a panic":               func() error { panic("in the backend's client") },
		"a refusal with a wait": func() error { return &RefusedError{Err: ErrDisabled, Wait: time.Minute} },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestServer(t, func(o *Options) { o.Upstreams = new(fakeUpstreams) })
			logIn := func(password string, check func() error) error {
				verify := func(context.Context, netip.Addr, string, Credentials) (Login, error) {
					return NewBackendLogin("bob@far.example", mailbox.AccountID{}, nil), check()
				}
				return second(s.AuthenticateWith(t.Context(), testRemote, Credentials{User: "bob@far.example", Password: password}, verify))
			}
			go func() {
				defer func() { _ = recover() }()
				_ = logIn("first", check)
			}()
			synctest.Wait()
			start := time.Now()
			succeed(t, logIn("second", func() error { return nil }))
			if took := time.Since(start); took > 0 {
				t.Errorf("after %s: the login took %v", name, took)
			}
		})
	}
}

// TestHashesOfClientsFreeTheirPlace: whether a hash ends or is given up, the next client gets its turn.
func TestHashesOfClientsFreeTheirPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, err := NewHasher(HashOptions{Memory: 8, Time: 1, Concurrent: 1})
		succeed(t, err)
		hash := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return second(h.Hash(admission.WithClient(ctx, func() bool { return false }), "secret"))
		}
		succeed(t, hash())
		succeed(t, hash())

		succeed(t, h.memory.Acquire(t.Context(), h.budget))
		if err := hash(); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("without memory: got %v", err)
		}
		h.memory.Release(h.budget)
		succeed(t, hash())
		if waiting := h.counters.waiting.Load(); waiting != 0 {
			t.Errorf("%d hashes count as waiting", waiting)
		}
	})
}

// TestRefusalsTakeEquallyLong: the time does not tell who has an account, even to a client that leaves early.
func TestRefusalsTakeEquallyLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slowHash = 200 * time.Millisecond
		s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
		s.hasher.slowest.note(slowHash)
		for _, user := range []string{"alice", "nobody"} {
			start := time.Now()
			_, err := s.tryPassword(t.Context(), testRemote, user, "wrong")
			if took := time.Since(start); !errors.Is(err, ErrCredentials) || took != slowHash {
				t.Errorf("%s: got %v after %v", user, err, took)
			}
		}

		a, _ := newSourceAuth(t, new(bytes.Buffer))
		a.slowestRefusal.note(time.Second)
		early, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := a.tryPassword(early, testRemote, "alice", "wrong"); errors.Is(err, ErrCredentials) || err == nil {
			t.Errorf("a client that leaves early: got %v", err)
		}
	})
}

func TestSlowestTimeOnlyGrows(t *testing.T) {
	var s slowest
	var longest time.Duration
	for _, d := range []time.Duration{5, 3, 6, 0, 6} {
		if got := s.note(d); got != longest {
			t.Errorf("before %v: got %v, want %v", d, got, longest)
		}
		longest = max(longest, d)
	}
}

// TestOnlyMissingUsersAreNamed: a command may have several names, but an outage concerns none of them.
func TestOnlyMissingUsersAreNamed(t *testing.T) {
	s := newTestServer(t, nil)
	_, err := FindUser(t.Context(), s.store, s.names, "Nobody")
	if mailbox.KindOf(err) != mailbox.NonExistent || !strings.Contains(err.Error(), "nobody@example.org") {
		t.Errorf("got %v, want the name", err)
	}
	s.store.fail = errOutage
	if _, err := FindUser(t.Context(), s.store, s.names, "alice"); err != errOutage {
		t.Errorf("got %v, want %v", err, errOutage)
	}
}
