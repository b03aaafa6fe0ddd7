package gate

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A site is a Gate with the state of its node.
type site struct {
	*Gate
	known     chan struct{}
	switching atomic.Pointer[chan struct{}] // for ada
	left      bool
	online    atomic.Bool
}

func (s *site) Known() <-chan struct{} { return s.known }
func (s *site) LeftStore(string) bool  { return s.left }

func (s *site) Switching(user string) <-chan struct{} {
	if c := s.switching.Load(); c != nil && user == "ada" {
		return *c
	}
	return nil
}

func inBubble(t *testing.T, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := &site{known: make(chan struct{})}
		close(s.known)
		s.Gate = New(s, func(mailbox.AccountID) bool { return s.online.Load() })
		test(t, s)
	})
}

// wantLogin checks how long a login waits, and whether it enters.
func (s *site) wantLogin(t *testing.T, user, agent string, wait time.Duration, enters bool) {
	t.Helper()
	ctx, operation := s.Login(t.Context(), agent)
	defer operation.End()
	start := time.Now()
	err := EnterStore(ctx, user)
	if took := time.Since(start); took != wait || (err == nil) != enters {
		t.Errorf("login of %s by %q: got %v after %v, want enters = %v after %v", user, agent, err, took, enters, wait)
	}
}

func TestPauseExpires(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		s.Pause("ada", "first", "mover", 10*time.Second)
		s.wantLogin(t, "bob", "", 0, true)
		s.wantLogin(t, "ada", "mover", 0, true)
		ctx, _ := s.Delivery(t.Context())
		if err := Enter(ctx, "ada"); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("delivery: got %v, want a temporary error", err)
		}
		s.Resume("ada", "another")
		s.wantLogin(t, "ada", "other admin", 10*time.Second, true)
		if s.Paused("ada", "first") {
			t.Error("the pause lasts after its limit")
		}
	})
}

func TestSwitchOutlastsPause(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		s.Pause("ada", "id", "mover", time.Second)
		decided := make(chan struct{})
		s.switching.Store(&decided)
		s.wantLogin(t, "ada", "mover", maxWait, false)
		time.AfterFunc(time.Second, func() {
			s.switching.Store(nil)
			close(decided)
		})
		s.wantLogin(t, "ada", "", time.Second, true)
		s.left = true
		s.wantLogin(t, "ada", "", 0, false)
	})
}

func TestStartWaitsForDecisions(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		s.known = make(chan struct{})
		time.AfterFunc(time.Second, func() { close(s.known) })
		s.wantLogin(t, "bob", "", time.Second, true)
	})
}

func TestDrain(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		ctx, operation := s.Login(t.Context(), "")
		for _, name := range []string{"alias", "ada"} {
			if err := Enter(ctx, name); err != nil {
				t.Fatal(err)
			}
		}
		s.Pause("ada", "id", "", time.Minute)
		defer s.Resume("ada", "id")
		limited, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.Drain(limited, []string{"ada"}, "id", func(Session) { t.Error("a session was ended before the operation") }); err == nil {
			t.Error("Drain has not waited for the operation")
		}

		operation.LoggedIn(mailbox.User{Name: "ada*admin"})
		operation.End()
		time.AfterFunc(loginLag/2, func() { s.online.Store(true) }) // the session begins a little later
		ended := ""
		err := s.Drain(t.Context(), []string{"ada"}, "id", func(session Session) {
			if s.online.Swap(false) {
				ended = session.Name
			}
		})
		if err != nil || ended != "ada*admin" {
			t.Errorf("got %v and the end of %q, want the end of ada*admin", err, ended)
		}
	})
}

func TestEndedSessionsAreForgotten(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		for i := range 10_000 {
			ctx, operation := s.Login(t.Context(), "")
			_ = Enter(ctx, fmt.Sprint("user", i))
			operation.LoggedIn(mailbox.User{})
			operation.End()
			time.Sleep(time.Second)
		}
		if len(s.sessions) > 200 || len(s.operations) > 0 {
			t.Errorf("got %d sessions and %d operations, want those of the last minutes and none", len(s.sessions), len(s.operations))
		}
	})
}

// pass lets fake time pass.
func (*site) pass(d time.Duration) { time.Sleep(d) }

// TestLaterLoginKeepsSession: a migration must wait for a session that is about to begin, however old the
// user's first login is.
func TestLaterLoginKeepsSession(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		s.logIn(t, mailbox.User{Name: "ada"}, "ada")
		time.Sleep(2 * loginLag)
		s.logIn(t, mailbox.User{Name: "ada"}, "ada")
		if sessions := s.Sessions("ada"); len(sessions) != 1 {
			t.Errorf("got the sessions %v", sessions)
		}
	})
}

// TestDrainFailsWhileClientStays: otherwise the last copy would run beside this client.
func TestDrainFailsWhileClientStays(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		s.logIn(t, mailbox.User{Name: "ada"}, "ada")
		s.online.Store(true)
		s.Pause("ada", "id", "", time.Minute)
		limited, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.Drain(limited, []string{"ada"}, "id", func(Session) {}); err == nil {
			t.Error("Drain reports success")
		}
	})
}

// TestEndedSessionsOfActiveUserAreForgotten: a user may log in under ever new names.
func TestEndedSessionsOfActiveUserAreForgotten(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		for i := range 100 {
			s.logIn(t, mailbox.User{Name: fmt.Sprint("name", i)}, "ada")
			time.Sleep(2 * time.Minute)
		}
		if n := len(s.sessions["ada"]); n > 2 {
			t.Errorf("got %d sessions", n)
		}
	})
}
