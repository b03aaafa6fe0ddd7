package lmtp

import (
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
)

// TestPlannedEnd: an open transaction is completed, and the next one gets 421 and no other reply.
func TestPlannedEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newPipedSession(t, nil)
		ending.NewPlan(ending.Reload, ending.Options{Reason: ending.Moved}).Add(s.conn)
		time.Sleep(2 * ending.IdleAfter)
		s.say("RCPT TO:<alice>", "250 ")
		time.Sleep(2 * ending.IdleAfter)
		s.say("DATA", "354 ")
		s.say("text\r\n.\r\nMAIL FROM:<>\r\nRCPT TO:<alice>", "250 ")
		s.expect("421 ")
		if rest, _ := io.ReadAll(s.r); len(rest) > 0 {
			t.Errorf("got %q after the last reply", rest)
		}
	})
}

// TestPlannedEndOfCachedConnection: Postfix tests a connection by RSET, and defers the mail if MAIL then fails.
func TestPlannedEndOfCachedConnection(t *testing.T) {
	deliver := func(s *pipedSession) {
		s.say("RCPT TO:<alice>", "250 ")
		s.say("DATA", "354 ")
		s.say("text\r\n.", "250 ")
	}
	steps := []func(*pipedSession){
		deliver,
		func(s *pipedSession) { s.say("RSET", "250 ") },
		func(s *pipedSession) { s.say("MAIL FROM:<>", "250 ") },
		deliver,
	}
	// The number of steps before the end begins, and in all.
	for before, total := range map[int]int{0: 1, 1: 1, 2: 4, 3: 4, 4: 4} {
		synctest.Test(t, func(t *testing.T) {
			s := newPipedSession(t, nil)
			for _, step := range steps[:before] {
				step(s)
			}
			synctest.Wait()
			ending.NewPlan(ending.Shutdown, ending.Options{Reason: ending.Moved}).Add(s.conn)
			for _, step := range steps[before:total] {
				time.Sleep(ending.IdleAfter / 2)
				step(s)
			}
			began := time.Now()
			s.expect("421 ")
			if waited := time.Since(began); waited > 0 {
				t.Errorf("end after %d steps: for %v, the connection would have answered an RSET", before, waited)
			}
		})
	}
}

func TestPlannedEndOfStalledSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newPipedSession(t, nil)
		s.say("RCPT TO:<alice>", "250 ")
		s.say("DATA", "354 ")
		began := time.Now()
		ending.NewPlan(ending.Reload, ending.Options{Reason: ending.Moved}).Add(s.conn)
		s.say("text", "421 ")
		if took := time.Since(began); took != ending.MinTime || len(s.store.delivered("alice", "INBOX")) > 0 {
			t.Errorf("the end took %v; delivered: %q", took, s.store.delivered("alice", "INBOX"))
		}
	})
}

// TestMoveWaitsForDelivery: a user's move waits for the backend's reply, but not for the sender's message.
func TestMoveWaitsForDelivery(t *testing.T) {
	for text, waits := range map[string]bool{"text\r\n.\r\n": true, "text\r\n": false} {
		synctest.Test(t, func(t *testing.T) {
			notice := ending.NewNotice()
			var released atomic.Bool
			s := newPipedSession(t, func(o *Options) {
				toBackend("250 RCPT", "354 DATA")(o)
				route, _ := o.Route(t.Context(), "")
				route.Notice = notice
				route.Done = func() { released.Store(true) }
				o.Route = func(context.Context, string) (*Route, error) { return route, nil }
			})
			defer s.conn.Close()
			s.say("RCPT TO:<alice>", "250 ")
			s.say("DATA", "354 ")
			s.send("%s", text)
			notice.Give(ending.NewPlan(ending.PoolMove, ending.Options{}))
			time.Sleep(time.Minute)
			overdue := notice.Plan().Progress().Overdue
			if slices.Contains(overdue, "alice@example.org") != waits || released.Load() == waits {
				t.Errorf("%q: overdue: %q, released: %t", text, overdue, released.Load())
			}
		})
	}
}

// TestPlannedEndAnswersEachRecipient: without a reply, the sender would repeat the completed delivery too.
func TestPlannedEndAnswersEachRecipient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newPipedSession(t, toBackend("250 RCPT", "250 RCPT", "354 DATA", "250 saved"))
		defer s.conn.Close()
		s.say("RCPT TO:<alice>", "250 ")
		s.say("RCPT TO:<carol>", "250 ")
		s.say("DATA", "354 ")
		ending.NewPlan(ending.Reload, ending.Options{Reason: ending.Moved}).Add(s.conn)
		s.say("text\r\n.", "250 ")
		s.expect("451 ")
	})
}
