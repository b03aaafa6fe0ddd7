package gate

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// enter lets an operation enter for each of the users.
func enter(t *testing.T, ctx context.Context, users ...string) {
	t.Helper()
	for _, user := range users {
		if err := Enter(ctx, user); err != nil {
			t.Fatal(err)
		}
	}
}

// logIn makes a whole login.
func (s *site) logIn(t *testing.T, u mailbox.User, users ...string) {
	t.Helper()
	ctx, operation := s.Login(t.Context(), "")
	defer operation.End()
	enter(t, ctx, users...)
	operation.LoggedIn(u)
}

// TestOnlyAgentPassesPause tries all pairs of agents.
func TestOnlyAgentPassesPause(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		agents := []string{"", "mover", "other"}
		for _, allowed := range agents {
			for _, agent := range agents {
				s.Pause("ada", "id", allowed, time.Second)
				wait := time.Second
				if agent != "" && agent == allowed {
					wait = 0
				}
				s.wantLogin(t, "ada", agent, wait, true)
			}
		}
		s.Resume("ada", "id")
	})
}

func TestNilGateAdmitsEverybody(t *testing.T) {
	var g *Gate
	ctx, operation := g.Login(t.Context(), "")
	if err := EnterStore(ctx, "ada"); err != nil {
		t.Error(err)
	}
	operation.LoggedIn(mailbox.User{})
	operation.End()
}

func TestOperationThatHasEnteredPassesPause(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		ctx, operation := s.Delivery(t.Context())
		enter(t, ctx, "ada")
		s.Pause("ada", "id", "", time.Minute)
		defer s.Resume("ada", "id")
		enter(t, ctx, "ada")
		operation.End()
		enter(t, ctx, "bob")
		if len(s.operations) > 0 {
			t.Errorf("got the operations %v after the end", s.operations)
		}
	})
}

func TestSessionBelongsToLastUser(t *testing.T) {
	for _, users := range [][]string{nil, {"ada"}, {"bob", "ada"}, {"ada", "bob", "ada"}} {
		inBubble(t, func(t *testing.T, s *site) {
			s.logIn(t, mailbox.User{}, users...)
			if len(s.Sessions("ada")) != min(len(users), 1) || len(s.Sessions("bob")) != 0 {
				t.Errorf("after an operation for %q: got the sessions %v", users, s.sessions)
			}
		})
	}
}

func TestOneSessionForEachNameAndAccount(t *testing.T) {
	inBubble(t, func(t *testing.T, s *site) {
		logins := []mailbox.User{{Name: "ada"}, {Name: "alias"}, {Name: "ada", Account: mailbox.AccountID{1}}}
		for _, u := range slices.Concat(logins, logins) {
			s.logIn(t, u, "ada")
		}
		s.online.Store(true)
		s.pass(time.Hour)
		same := func(s Session, u mailbox.User) bool { return s.Name == u.Name && s.Account == u.Account }
		if got := s.Sessions("ada"); !slices.EqualFunc(got, logins, same) {
			t.Errorf("got the sessions %v, want those of %v", got, logins)
		}
	})
}
