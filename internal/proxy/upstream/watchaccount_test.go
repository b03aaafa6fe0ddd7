package upstream_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A subscription records the names that WatchAccount reports.
type subscription struct {
	*site
	mu    sync.Mutex
	names []string
	stop  func()
}

// logIn opens ada's account at a node, without a client.
func (s *site) logIn(node int) auth.Login {
	s.Helper()
	user, err := s.nodes[node].store.LogInAs(s.Context(), "ada", "secret")
	if err != nil {
		s.Fatal(err)
	}
	return user
}

func (s *site) subscribe(node int, in mailstore.Interest) *subscription {
	s.Helper()
	return s.subscribeAs(s.logIn(node), node, in)
}

func (s *site) subscribeAs(user auth.Login, node int, in mailstore.Interest) *subscription {
	s.Helper()
	ctx := mailbox.WithCredential(s.Context(), user.Credential)
	sub := &subscription{site: s}
	var err error
	sub.stop, err = s.nodes[node].store.WatchAccount(ctx, user.Account, in, func(name string) {
		sub.mu.Lock()
		defer sub.mu.Unlock()
		sub.names = append(sub.names, name)
	})
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(sub.stop)
	return sub
}

// reports checks the names that are reported within a time.
func (sub *subscription) reports(within time.Duration, want ...string) {
	sub.Helper()
	elapse(within)
	sub.mu.Lock()
	defer sub.mu.Unlock()
	slices.Sort(sub.names)
	if got := slices.Compact(sub.names); !slices.Equal(got, want) {
		sub.Errorf("reported within %v: %q, want %q", within, got, want)
	}
	sub.names = nil
}

// TestWatchAccount: a subscriber learns of the changes of its mailboxes only, also of those that
// are created later, deleted and created again.
func TestWatchAccount(t *testing.T) {
	for hidden, created := range map[string]time.Duration{"": promptly, "NOTIFY": withinPoll} {
		onSite(t, 1, nil, func(s *site) {
			s.hidden = hidden
			direct := s.direct()
			direct.ok("CREATE Work")
			direct.ok("CREATE Other")
			sub := s.subscribe(0, mailstore.Interest{Names: []string{"inbox", "Work", "Later"}})
			sub.reports(3*promptly, "INBOX", "Work")
			sub.reports(settled)
			direct.ok(appendTo("Work", "new"))
			direct.ok(appendTo("Other", "new"))
			sub.reports(promptly, "Work")
			for range 2 {
				direct.ok("CREATE Later")
				sub.reports(created+promptly, "Later")
				direct.ok(appendTo("Later", "new"))
				sub.reports(promptly, "Later")
				direct.ok("DELETE Later")
				sub.reports(withinPoll, "Later")
			}
			sub.stop()
			direct.ok(appendTo("Work", "new"))
			sub.reports(settled)
			s.watches("0 notify, 0 idle, 0 poll, 0 limited, 0 connections")
		})
	}
}

// TestWatchAllMailboxes: without NOTIFY, a subscriber to all mailboxes costs one connection for
// IDLE.
func TestWatchAllMailboxes(t *testing.T) {
	for _, hidden := range []string{"NOTIFY", "NOTIFY LIST-STATUS IMAP4rev2"} {
		onSite(t, 1, nil, func(s *site) {
			s.hidden = hidden
			direct := s.direct()
			direct.ok("CREATE Work")
			sub := s.subscribe(0, mailstore.Interest{All: true})
			sub.reports(settled, "INBOX", "Work")
			s.watches("0 notify, 1 idle, 1 poll, 0 limited, 1 connections")
			direct.ok("CREATE Later")
			direct.ok(appendTo("Work", "new"))
			sub.reports(withinPoll, "Later", "Work")
			direct.ok(appendTo("INBOX", "new"))
			sub.reports(promptly, "INBOX")
		})
	}
}

// TestSubscribersShareIdle: subscribers and clients of a node need one IDLE for a mailbox.
func TestSubscribersShareIdle(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.hidden = "NOTIFY"
		in := s.idleIn("INBOX")
		inbox := mailstore.Interest{Names: []string{"INBOX"}}
		subs := []*subscription{s.subscribe(0, inbox), s.subscribe(0, inbox)}
		for _, sub := range subs {
			sub.reports(settled, "INBOX")
		}
		s.watches("0 notify, 1 idle, 0 poll, 0 limited, 1 connections")
		in.arrives(promptly, "INBOX")
		for _, sub := range subs {
			sub.reports(0, "INBOX")
		}
	})
}

// TestNotifyClient: a client with NOTIFY learns of mailboxes that nobody has selected as soon as
// the server reports them, without a listing for each new message.
func TestNotifyClient(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		direct := s.direct()
		direct.ok("CREATE Work")
		c := s.client(0, "secret", "NOTIFY SET (personal (MessageNew MessageExpunge MailboxName))")
		elapse(5 * promptly)
		s.heard("")
		direct.ok(appendTo("Work", "new"))
		elapse(promptly)
		if got, listings := c.received(), s.heard("LSUB"); !strings.Contains(got, `* STATUS "Work" (MESSAGES 1`) || listings > 0 {
			s.Errorf("%q after %d listings", got, listings)
		}
		direct.ok("CREATE Later")
		elapse(2 * promptly)
		if got := c.received(); !strings.Contains(got, "Later") {
			s.Errorf("new mailbox: %q", got)
		}
		c.ok("NOTIFY NONE")
		elapse(promptly)
		s.watches("0 notify, 0 idle, 0 poll, 0 limited, 0 connections")
	})
}

// TestWatchingWithTwoPasswords: mailboxes that the latest password cannot see are watched too.
func TestWatchingWithTwoPasswords(t *testing.T) {
	onSite(t, 1, restrictReader, func(s *site) {
		s.accept("secret", "reader")
		direct := s.direct()
		direct.ok("CREATE Private")
		direct.ok("CREATE Private2")
		owner := s.client(0, "secret", "SELECT Private")
		owner.Send("i IDLE\r\n")
		user := s.logIn(0)
		s.client(0, "reader", "SELECT INBOX")
		sub := s.subscribeAs(user, 0, mailstore.Interest{All: true})
		sub.reports(settled, "INBOX", "Private", "Private2")
		s.watches("2 notify, 2 idle, 0 poll, 0 limited, 2 connections")
		direct.ok(appendTo("Private", "new"))
		elapse(promptly)
		if got := owner.received(); !strings.Contains(got, "* 1 EXISTS") {
			s.Errorf("the owner has got %q", got)
		}
		direct.ok(appendTo("Private2", "new"))
		sub.reports(withinPoll, "Private", "Private2")
	})
}

// TestNotifyClientWithoutRights: a client with NOTIFY gets no STATUS for a mailbox whose STATUS the
// server refuses, or for a subscribed name without a mailbox.
func TestNotifyClientWithoutRights(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.hidden = "LIST-STATUS IMAP4rev2"
		s.answer(`STATUS "Listed"`, "$ NO [NOPERM] not for you")
		direct := s.direct()
		for _, command := range []string{"CREATE Listed", "CREATE Gone", "SUBSCRIBE Gone", "DELETE Gone"} {
			direct.ok(command)
		}
		c := s.client(0, "secret")
		got := c.ok("NOTIFY SET STATUS (personal (MessageNew MessageExpunge MailboxName))", `(\NoAccess) "/" "Listed"`)
		direct.ok(appendTo("Listed", "new"))
		elapse(settled)
		got += c.received()
		if strings.Count(got, "* STATUS") != 1 || !strings.Contains(got, `* STATUS "INBOX"`) {
			s.Errorf("want only the STATUS of INBOX: %q", got)
		}
	})
}
