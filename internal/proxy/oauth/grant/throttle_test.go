package grant

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

func refuseAll(imapclient.Token) (bool, error) { return true, errors.New("no") }

// Both answers are from MSAL's page on throttling, as quoted in
// https://github.com/bitfoundation/bitplatform/pull/13252; the wording is from
// https://github.com/AzureAD/MSAL.PS/issues/10.
func TestThrottlingIsNoRevocation(t *testing.T) {
	const loop = `400 {"error":"invalid_grant","error_description":` +
		`"AADSTS50196: The server terminated an operation because it encountered a client request loop."}`
	for _, c := range []struct {
		refusal, retryAfter string
		pause               time.Duration
	}{
		{loop, "", time.Minute},
		{`429 {}`, "60", time.Minute},
		{`429 {"error":"invalid_grant"}`, "200", 200 * time.Second},
	} {
		simulate(t, func(t *testing.T, w *world) {
			s, other := w.node(), w.node()
			w.signIn(s)
			w.expect(s, ada, "access-1")
			w.set(func() { w.refusal, w.retryAfter = c.refusal, c.retryAfter })
			logIn := func(s *Service) error { return s.Source(ada, "pop3").Use(t.Context(), refuseAll) }
			if err := logIn(s); mailbox.KindOf(err) != mailbox.Unavailable {
				t.Errorf("%s: %v", c.refusal, err)
			}
			w.expect(other, ada, "access-1")

			w.set(func() { w.refusal = "" })
			time.Sleep(c.pause - time.Second)
			_ = logIn(other)
			synctest.Wait()
			if w.asked() != 2 {
				t.Errorf("%s: %d requests during the pause", c.refusal, w.asked())
			}
			time.Sleep(time.Second)
			w.expect(other, ada, "access-2")
		})
	}
}

func TestRefusedLoginsShareOneRefresh(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		var users []string
		for i := range 10 {
			users = append(users, fmt.Sprintf("shared%d@example.org", i))
			must(t, s.Delegate(t.Context(), users[i], ada))
		}
		if owner := s.Source(users[0], "smtp").Owner(t.Context()); owner != ada {
			t.Errorf("the owner of the tokens is %s", owner)
		}
		before := w.asked()
		for start := time.Now(); time.Since(start) < serverPause; time.Sleep(10 * time.Second) {
			for _, user := range users {
				_ = s.Source(user, "pop3").Use(t.Context(), refuseAll)
				must(t, s.Source(user, "imap").Use(t.Context(), func(imapclient.Token) (bool, error) { return false, nil }))
			}
		}
		if got := w.asked() - before; got != 1 {
			t.Errorf("%d refreshes", got)
		}
	})
}
