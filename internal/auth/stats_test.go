package auth

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// TestEachResultIsReported: a login appears in one counter, and a refused one also in the list of refusals.
func TestEachResultIsReported(t *testing.T) {
	for _, c := range []struct {
		answer       error // of the backend
		want         Stats
		reason, text string
	}{
		{answer: nil, want: Stats{OK: 1}},
		{ErrCredentials, Stats{Failed: 1}, "upstream", ""},
		{&RefusedError{Err: ErrCredentials, Text: "secret is wrong"}, Stats{Failed: 1}, "upstream", "*** is wrong"},
		{ErrDisabled, Stats{Disabled: 1}, "disabled", ""},
		{&mailbox.Error{Kind: mailbox.NoPerm}, Stats{Errors: 1}, "not-authorized", ""},
		{&mailbox.Error{Kind: mailbox.NoPerm, Code: "ALERT"}, Stats{Errors: 1}, "not-authorized", ""},
		{errors.New(strings.Repeat("e", 500)), Stats{Errors: 1}, ReasonUnavailable, strings.Repeat("e", maxRefusalText)},
	} {
		s := newTestServer(t, func(o *Options) { o.Upstreams = &fakeUpstreams{err: c.answer} })
		s.tryPassword(t.Context(), testRemote, "bob@far.example", "secret")
		c.want.Hashes = 1 // of the store's user
		if got := s.Stats(); got != c.want {
			t.Errorf("%.40v: got %+v, want %+v", c.answer, got, c.want)
		}
		var reason, text string
		for _, r := range s.Refusals() {
			reason += r.Reason
			text += r.Text
		}
		if reason != c.reason || text != c.text {
			t.Errorf("%.40v: refused for %q with %q, want %q with %q", c.answer, reason, text, c.reason, c.text)
		}
	}
}

// TestDelayedLoginsAreCounted: while they wait, when their clients leave, and when they are turned away.
func TestDelayedLoginsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, nil)
		var guesses int
		guess := func(ctx context.Context) {
			guesses++
			go s.tryPassword(ctx, testRemote, "alice", strings.Repeat("x", guesses))
			synctest.Wait()
		}
		ctx, leave := context.WithCancel(t.Context())
		for s.Stats().Delayed == 0 && guesses < 100 {
			guess(ctx)
		}
		leave()
		synctest.Wait()
		if got := s.Stats(); got.Delayed != 0 || got.Errors != 1 {
			t.Errorf("after a waiting client has left: %+v", got)
		}

		for range 100 {
			guess(t.Context())
		}
		time.Sleep(time.Hour) // fake time
		got := s.Stats()
		if got.Throttled == 0 || got.Failed+got.Throttled+got.Errors != uint64(guesses) {
			t.Errorf("after %d guesses: %+v", guesses, got)
		}
		if !slices.ContainsFunc(s.Refusals(), func(r Refusal) bool { return r.Reason == "throttled" }) {
			t.Errorf("refusals: %+v", s.Refusals())
		}
	})
}

// TestHashesAreCounted: while they run, and while they wait for memory.
func TestHashesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, err := NewHasher(HashOptions{Memory: 8, Time: 1, Concurrent: 1})
		if err != nil {
			t.Fatal(err)
		}
		a := New(Options{Hasher: h})
		finish := make(chan struct{})
		for range 3 {
			go h.run(t.Context(), 8, func() { <-finish })
		}
		synctest.Wait()
		if got := a.Stats(); got != (Stats{Hashes: 1, HashesRunning: 1, HashesWaiting: 2}) {
			t.Errorf("during the first hash: %+v", got)
		}
		close(finish)
		synctest.Wait()
		if got := a.Stats(); got != (Stats{Hashes: 3}) {
			t.Errorf("after the last hash: %+v", got)
		}
	})
}
