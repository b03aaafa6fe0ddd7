package auth

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/mailbox"
)

// settledRoutes are those of a cluster in which no user is being switched.
type settledRoutes struct{}

func (settledRoutes) Known() <-chan struct{} {
	known := make(chan struct{})
	close(known)
	return known
}

func (settledRoutes) Switching(string) <-chan struct{} { return nil }
func (settledRoutes) LeftStore(string) bool            { return false }

// TestLoginsDuringMigration: only the migration's own administrator reaches a paused user, and the
// migration finds each session that it must end.
func TestLoginsDuringMigration(t *testing.T) {
	const alice = "alice@example.org"
	for user, wantPaused := range map[string]error{
		"alice":             gate.ErrPaused,
		"al":                gate.ErrPaused,
		"moved@far.example": gate.ErrPaused,
		"alice*root":        nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			connected := true
			g := gate.New(settledRoutes{}, func(mailbox.AccountID) bool { return connected })
			s := newTestServer(t, func(o *Options) {
				o.Gate = g
				o.AdminLogin = true
				o.Upstreams = &fakeUpstreams{err: gate.ErrInStore(alice)}
			})
			succeed(t, second(s.Add(t.Context(), NewUser{Name: "root", Password: "secret", Admin: true})))
			succeed(t, second(s.tryPassword(t.Context(), testRemote, user, "secret")))

			g.Pause(alice, "test", "root@example.org", time.Hour)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			succeed(t, g.Drain(ctx, []string{alice}, "test", func(gate.Session) { connected = false }))
			if connected {
				t.Errorf("the session of %s was not ended", user)
			}
			if _, err := s.tryPassword(t.Context(), testRemote, user, "secret"); !errors.Is(err, wantPaused) {
				t.Errorf("%s during the pause: %v", user, err)
			}
		})
	}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
