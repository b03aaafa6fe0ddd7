package clientstage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/callout"
)

const testServer = "a:24"

// deliver records deliveries by a server to the n users that begin with first.
func (s *site) deliver(server string, first, n int) {
	for i := first; i < first+n; i++ {
		s.wait(time.Millisecond)
		s.DeliveredAt(server, user(i))
		s.Record(attemptOf(i, Delivery), 0, Result{})
	}
}

// refuse records that testServer refuses RCPT for the n users that begin with first.
func (s *site) refuse(first, n int) {
	for i := first; i < first+n; i++ {
		s.wait(time.Millisecond)
		s.Record(attemptOf(i, Delivery), 0, Result{Outcome: Refused, Err: errCause})
		s.RefusedAt(testServer, user(i))
	}
}

// runCallout runs the only callout that is due, and returns the recipients that it has offered.
func (s *site) runCallout(accepts bool) []string {
	s.Helper()
	callouts := s.Callouts.Begin()
	if len(callouts) != 1 {
		s.Fatalf("got the callouts %v, want one", callouts)
	}
	var offered []string
	candidates := s.Callouts.Candidates(callouts[0], s.Candidates())
	for _, c := range candidates[:min(len(candidates), callout.LatestCandidates)] {
		offered = append(offered, c.Name)
	}
	result := callout.Result{Accepted: true}
	if !accepts {
		result = callout.Result{Refused: offered, Err: errCause}
	}
	s.Callouts.End(callouts[0], result)
	return offered
}

func (s *site) wantNoCallout() {
	s.Helper()
	if callouts := s.Callouts.Begin(); callouts != nil {
		s.Errorf("got the callouts %v, want none", callouts)
	}
}

func TestCallouts(t *testing.T) {
	onSite(t, "one bounce shows an outage, until a callout passes", 0, func(s *site) {
		s.deliver(testServer, 0, 7)
		s.deliver("b:24", 10, 5)
		s.refuse(6, 1)
		s.want("")
		if got := s.runCallout(false); !slices.Equal(got, []string{"user5", "user4", "user3"}) {
			s.Errorf("offered %q, want the server's latest other recipients", got)
		}
		s.want("delivery most")
		s.wantNoCallout()
		s.wait(callout.Interval)
		if got := s.runCallout(false); !slices.Equal(got, []string{"user2", "user1", "user0"}) {
			s.Errorf("offered %q, want further recipients", got)
		}
		for range 2 * Window / callout.Interval {
			s.wait(callout.Interval)
			s.runCallout(false)
			s.want("delivery most")
		}
		s.wait(callout.Interval)
		s.runCallout(true)
		s.want("")
		s.wait(callout.Interval)
		s.wantNoCallout()
	})
	onSite(t, "removed users are no outage", 0, func(s *site) {
		s.deliver(testServer, 0, 6)
		s.refuse(0, 3)
		s.want("delivery many")
		s.runCallout(true)
		s.want("delivery many")
	})
	onSite(t, "a delivery ends an outage, and outdates a running callout", 0, func(s *site) {
		s.deliver(testServer, 0, 6)
		s.refuse(firstUnknown, 1)
		refused := s.runCallout(false)
		s.wait(callout.Interval)
		s.Callouts.Begin()
		s.deliver(testServer, 0, 1)
		if s.Callouts.End(testServer, callout.Result{Refused: refused, Err: errCause}) {
			s.Error("the result counts")
		}
		s.want("")
	})
	onSite(t, "a site has two users", 0, func(s *site) {
		s.deliver(testServer, 0, 2)
		s.refuse(0, 1)
		s.runCallout(false)
		s.want("delivery most")
	})
	onSite(t, "the latest recipients may have left together", 0, func(s *site) {
		s.deliver(testServer, 0, 44)
		s.refuse(43, 1)
		candidates := s.Callouts.Candidates(testServer, s.Candidates())
		for i, want := range []int{42, 41, 40, 0, 10, 20, 30} {
			if candidates[i].Name != user(want) {
				s.Errorf("candidate %d: got %s, want %s", i, candidates[i].Name, user(want))
			}
		}
	})
	onSite(t, "only ten full mailboxes without a delivery are an outage", 0, func(s *site) {
		s.deliver(testServer, 0, 12)
		for i := range 10 {
			s.want("")
			s.wait(time.Second)
			s.Record(attemptOf(i, Delivery), 0, Result{Outcome: Refused, Err: errCause, OverQuota: true})
		}
		s.want("delivery most")
		s.deliver(testServer, 11, 1)
		s.want("")
	})
	onSite(t, "only one user has received mail", 0, func(s *site) {
		s.deliver(testServer, 0, 1)
		s.refuse(firstUnknown, 1)
		s.runCallout(false)
		s.want("")
		s.refuse(firstUnknown, minUsers)
		s.want("delivery most")
	})
	onSite(t, "a full mailbox beside spam", 0, func(s *site) {
		s.deliver(testServer, 0, 6)
		s.refuse(0, 1)
		s.refuse(firstUnknown, 20)
		s.runCallout(true)
		s.want("")
		got := s.RefusedRecipients()
		if len(got) != 21 || got[0].Name != user(0) || got[0].NeverWorked || !got[1].NeverWorked {
			s.Errorf("got the refused recipients %v", got)
		}
	})
	onSite(t, "accounts that never worked fail after DATA", 0, func(s *site) {
		s.deliver(testServer, 0, 1)
		for i := range 20 {
			s.Record(attemptOf(firstUnknown+i, Delivery), 0, Result{Outcome: Failed, Err: errCause})
		}
		s.want("")
		s.wantNoCallout()
	})
}

func TestCalloutsAreFew(t *testing.T) {
	for first, pause := range map[int]time.Duration{0: 2 * time.Second, firstUnknown: callout.Interval} {
		onSite(t, fmt.Sprint("recipients from ", first), 0, func(s *site) {
			s.deliver(testServer, 0, 6)
			s.refuse(first, 1)
			s.runCallout(true)
			s.refuse(first+1, 1)
			s.wait(pause - time.Second)
			s.wantNoCallout()
			s.wait(time.Second)
			s.runCallout(true)

			s.refuse(first, 1) // once more
			s.wait(callout.Interval - time.Second)
			s.wantNoCallout()
			s.deliver(testServer, 5, 1)
			s.wait(callout.Interval)
			s.wantNoCallout()
		})
	}
}
