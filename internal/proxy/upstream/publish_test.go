package upstream_test

import (
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// TestPublisherLeavesBeforeItsPoll: a message that only the client of another password has found is
// published once, whether the publisher finds it later or not.
func TestPublisherLeavesBeforeItsPoll(t *testing.T) {
	seldom := func(o *upstream.ServerOptions) { o.PollMin, o.PollMax = time.Minute, time.Minute }
	for _, laptopNode := range []int{0, 1} {
		for _, leavesAfter := range []time.Duration{time.Second, 2 * time.Minute} {
			onSite(t, 2, seldom, func(s *site) {
				s.set(func() { s.hidden = "IDLE NOTIFY IMAP4rev2" })
				s.accept("phone", "laptop")
				phone := s.client(0, "phone", "SELECT INBOX")
				elapse(2 * time.Second)
				laptop := s.client(laptopNode, "laptop", "SELECT INBOX")
				elapse(2 * time.Second)
				s.direct().ok(appendTo("INBOX", "news"))
				laptop.ok("NOOP", "* 1 EXISTS")
				elapse(leavesAfter)
				phone.HangUp()
				elapse(10 * time.Minute)

				named := 0
				s.set(func() {
					for _, e := range s.published {
						if e.Change != nil && !e.Change.Truncated && e.Change.Added.Contains(1) {
							named++
						}
					}
				})
				if named != 1 {
					t.Errorf("laptop on node %d, phone leaves after %v: %d events name the message, want 1", laptopNode, leavesAfter, named)
				}
			})
		}
	}
}

// TestMailJustBeforeHandover: the successor starts with the message, and the publisher's client leaves
// before the backend has reported it.
func TestMailJustBeforeHandover(t *testing.T) {
	for _, hidden := range []string{"NOTIFY", "NOTIFY QRESYNC"} {
		for _, laptopNode := range []int{0, 1} {
			onSite(t, 0, nil, func(s *site) {
				s.hidden, s.silent, s.webhooks = hidden, true, true
				s.addNodes(2, nil)
				s.accept("phone", "laptop")
				phone := s.client(0, "phone", "SELECT INBOX")
				elapse(time.Second)
				s.direct().ok(appendTo("INBOX", "news"))
				s.client(laptopNode, "laptop", "SELECT INBOX")
				elapse(time.Millisecond) // the publisher hears of its successor
				phone.HangUp()
				elapse(time.Minute)

				namesIt := func(e mailbox.Event) bool {
					return e.Change != nil && !e.Change.Truncated && e.Change.Added.Contains(1)
				}
				s.set(func() {
					if !slices.ContainsFunc(s.published, namesIt) {
						t.Errorf("without %s, laptop on node %d: no event names the message", hidden, laptopNode)
					}
				})
			})
		}
	}
}
