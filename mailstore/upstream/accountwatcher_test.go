package upstream_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream"
)

const (
	// promptly is enough for a few round trips, and far below the time between two polls.
	promptly = time.Second
	// withinPoll is PollMax, with time for the resyncs.
	withinPoll = 30*time.Second + 3*promptly
	// settled is enough for polls to reach their longest interval.
	settled = 2 * time.Minute
)

// idlers are clients that wait in IDLE, by mailbox.
type idlers struct {
	*site
	writer   *siteClient
	clients  map[string]*siteClient
	messages map[string]int
}

// idleIn creates mailboxes, and lets a client wait in each, on the nodes in turn.
func (s *site) idleIn(names ...string) *idlers {
	in := &idlers{site: s, writer: s.direct(), clients: map[string]*siteClient{}, messages: map[string]int{}}
	for i, name := range names {
		if name != "INBOX" {
			in.writer.ok("CREATE " + name)
		}
		in.clients[name] = s.client(i, "secret", "SELECT "+name)
		in.clients[name].Send("i IDLE\r\n")
	}
	elapse(settled)
	return in
}

func folders(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("F", i))
	}
	return names
}

func (in *idlers) deliver(names ...string) {
	for _, name := range names {
		in.writer.ok(appendTo(name, "new"))
		in.messages[name]++
	}
}

// expect checks that the clients of some mailboxes learn of their last message in time.
func (in *idlers) expect(within time.Duration, names ...string) {
	in.Helper()
	elapse(within)
	for _, name := range names {
		if got := in.clients[name].received(); !strings.Contains(got, fmt.Sprintf("* %d EXISTS", in.messages[name])) {
			in.Errorf("%s: %q after %v", name, got, within)
		}
	}
}

func (in *idlers) arrives(within time.Duration, names ...string) {
	in.Helper()
	in.deliver(names...)
	in.expect(within, names...)
}

// watches checks the numbers of watched mailboxes and of connections, summed over all nodes.
func (s *site) watches(want string) {
	s.Helper()
	var sum mailstore.UpstreamStats
	for _, n := range s.nodes {
		stats := n.store.Stats()[0]
		sum.ByNotify += stats.ByNotify
		sum.ByIdle += stats.ByIdle
		sum.ByPolling += stats.ByPolling
		sum.Crowded += stats.Crowded
		sum.Watching += stats.Watching
	}
	got := fmt.Sprintf("%d notify, %d idle, %d poll, %d limited, %d connections", sum.ByNotify, sum.ByIdle, sum.ByPolling, sum.Crowded, sum.Watching)
	if got != want {
		s.Errorf("watched: %s, want %s", got, want)
	}
}

func (s *site) connections() (n int) {
	s.set(func() { n = len(s.conns) })
	return n
}

func (s *site) answer(prefix, response string) {
	s.set(func() {
		s.intercept = func(command string) string {
			if strings.HasPrefix(command, prefix) {
				return response
			}
			return ""
		}
	})
}

func withWatchers(n int) func(*upstream.ServerOptions) {
	return func(o *upstream.ServerOptions) { o.MaxWatchers = n }
}

// TestNotifyWatchesAll: one connection of each node reports all changes of all mailboxes promptly.
func TestNotifyWatchesAll(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for _, hidden := range []string{"", "QRESYNC"} {
			onSite(t, nodes, nil, func(s *site) {
				s.hidden = hidden
				names := append(folders(11), "INBOX")
				in := s.idleIn(names...)
				s.watches(fmt.Sprintf("12 notify, 0 idle, 0 poll, 0 limited, %d connections", nodes))
				if n := s.connections(); n != nodes {
					s.Errorf("%d connections while nothing happens", n)
				}
				for _, name := range names {
					in.arrives(promptly, name)
				}
				in.arrives(5*promptly, names...)
				for _, name := range []string{"F3", "INBOX"} {
					in.writer.ok("SELECT " + name)
					for command, want := range map[string]string{`STORE 1 +FLAGS (\Flagged)`: `\Flagged`, `MOVE 2 F4`: "* 2 EXPUNGE"} {
						in.writer.ok(command)
						elapse(promptly)
						if got := in.clients[name].received(); !strings.Contains(got, want) {
							s.Errorf("%s, %s: %q", name, command, got)
						}
					}
				}
			})
		}
	}
}

// TestNotifyEnds: the last mailbox returns to IDLE, on another connection than that with NOTIFY.
func TestNotifyEnds(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		in := s.idleIn("F0", "F1")
		s.heard("")
		in.clients["F0"].HangUp()
		elapse(settled)
		s.watches("0 notify, 1 idle, 0 poll, 0 limited, 1 connections")
		if n := s.heard("LOGOUT"); n != 1 {
			s.Errorf("LOGOUT %d times", n)
		}
		in.arrives(promptly, "F1")
	})
}

// TestNotifyFails: polls find the changes that NOTIFY does not report. If the server refuses or ends
// NOTIFY, IDLE takes over.
func TestNotifyFails(t *testing.T) {
	const byIdle = "0 notify, 3 idle, 0 poll, 0 limited, 3 connections"
	for name, c := range map[string]struct {
		response, watches string
		within            time.Duration
	}{
		"silent":   {"$ OK if you say so", "3 notify, 0 idle, 0 poll, 0 limited, 1 connections", withinPoll},
		"refused":  {"$ NO [BADEVENT (MessageNew)] no", byIdle, promptly},
		"overflow": {"* OK [NOTIFICATIONOVERFLOW] too much\r\n$ OK done", byIdle, promptly},
		"crash":    {"$ MAYBE", byIdle, promptly},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 1, nil, func(s *site) {
				s.answer("NOTIFY SET", c.response)
				in := s.idleIn("INBOX", "F0", "F1")
				s.watches(c.watches)
				in.arrives(c.within, "INBOX", "F0", "F1")
			})
		})
	}
}

// TestNotifyAfterBreak: changes that were made while the connection was broken are reported.
func TestNotifyAfterBreak(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		in := s.idleIn("INBOX", "F0", "F1")
		s.kick()
		in.arrives(3*promptly, "INBOX", "F1")
		s.watches("3 notify, 0 idle, 0 poll, 0 limited, 1 connections")
	})
}

// TestIdleThenPolling: without NOTIFY, INBOX gets IDLE even if it is selected last. The mailboxes
// beyond the limit are polled on one connection.
func TestIdleThenPolling(t *testing.T) {
	for _, hidden := range []string{"NOTIFY", "NOTIFY QRESYNC CONDSTORE LIST-STATUS"} {
		onSite(t, 1, withWatchers(2), func(s *site) {
			s.hidden = hidden
			names := append(folders(40), "INBOX")
			in := s.idleIn(names...)
			s.watches("0 notify, 2 idle, 39 poll, 39 limited, 2 connections")
			in.arrives(promptly, "INBOX", "F0")
			in.arrives(withinPoll, "F1", "F20", "F39")

			// STATUS does not show this flag without CONDSTORE.
			in.writer.ok("SELECT F20")
			in.writer.ok(`STORE 1 +FLAGS (\Flagged)`)
			elapse(withinPoll + 10*promptly)
			if got := in.clients["F20"].received(); !strings.Contains(got, `\Flagged`) {
				s.Errorf("without %s: %q", hidden, got)
			}

			in.writer.ok("DELETE F30")
			elapse(withinPoll)
			if got := in.clients["F30"].received(); !strings.Contains(got, "* BYE") {
				s.Errorf("deleted mailbox: %q", got)
			}
		})
	}
}

// TestPollingIsCheap: a poll of many unchanged mailboxes is one command, and opens none of them.
func TestPollingIsCheap(t *testing.T) {
	onSite(t, 1, withWatchers(1), func(s *site) {
		s.hidden = "NOTIFY"
		s.idleIn(folders(40)...)
		s.heard("")
		elapse(time.Minute)
		s.set(func() {
			other := func(command string) bool {
				return !strings.HasPrefix(command, "LIST") && command != "NOOP" && command != "IDLE" && command != ""
			}
			if slices.ContainsFunc(s.commands, other) || len(s.conns) != 2 {
				s.Errorf("commands %q on %d connections", s.commands, len(s.conns))
			}
		})
	})
}

// TestPollingWithoutIdle: mailboxes on a server without IDLE share their connections too.
func TestPollingWithoutIdle(t *testing.T) {
	onSite(t, 1, func(o *upstream.ServerOptions) { o.NoIdle = true }, func(s *site) {
		in := s.idleIn(folders(5)...)
		s.watches("0 notify, 0 idle, 5 poll, 0 limited, 1 connections")
		in.arrives(withinPoll+2*promptly, folders(5)...)
	})
}

// TestHint: a hint at one node notifies the clients on all nodes, however their mailboxes are
// watched, although the server reports nothing.
func TestHint(t *testing.T) {
	for _, hidden := range []string{"", "NOTIFY", "NOTIFY QRESYNC"} {
		onSite(t, 3, withWatchers(1), func(s *site) {
			s.hidden, s.silent = hidden, true
			s.answer("NOTIFY SET", "$ OK if you say so")
			names := append(folders(5), "INBOX")
			in := s.idleIn(names...)
			for i, name := range names {
				in.deliver(name)
				s.nodes[(i+1)%3].store.Hint("Ada")
				in.expect(2*promptly, name)
			}
		})
	}
}

// TestHintsAreCoalesced: many hints need few commands, and hints for other users need none.
func TestHintsAreCoalesced(t *testing.T) {
	onSite(t, 2, nil, func(s *site) {
		s.idleIn(folders(4)...)
		s.heard("")
		for range 1000 {
			s.nodes[0].store.Hint("ada")
			s.nodes[0].store.Hint(strings.Repeat("x", 1<<10))
		}
		elapse(promptly)
		if n := s.heard("STATUS"); n == 0 || n > 3*4 {
			s.Errorf("%d STATUS commands", n)
		}
	})
}

// A subscription records the names that WatchAccount reports.
type subscription struct {
	*site
	mu    sync.Mutex
	names []string
	stop  func()
}

// logIn opens ada's account at a node, without a client.
func (s *site) logIn(node int) mailbox.User {
	s.Helper()
	user, err := s.nodes[node].store.Verify(s.Context(), netip.Addr{}, "ada", upstream.Credentials{User: "ada", Password: "secret"})
	if err != nil {
		s.Fatal(err)
	}
	return user
}

func (s *site) subscribe(node int, in mailstore.Interest) *subscription {
	s.Helper()
	return s.subscribeAs(s.logIn(node), node, in)
}

func (s *site) subscribeAs(user mailbox.User, node int, in mailstore.Interest) *subscription {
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

// TestWatchAccount: a subscriber learns of the changes of its mailboxes only, also of those that are
// created later, deleted and created again.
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

// TestWatchAllMailboxes: without NOTIFY, a subscriber to all mailboxes costs one connection for IDLE.
func TestWatchAllMailboxes(t *testing.T) {
	for _, hidden := range []string{"NOTIFY", "NOTIFY LIST-STATUS"} {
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

// TestSubscribersShareIdle: subscribers and clients on all nodes need one IDLE for a mailbox.
func TestSubscribersShareIdle(t *testing.T) {
	onSite(t, 3, nil, func(s *site) {
		s.hidden = "NOTIFY"
		in := s.idleIn("INBOX")
		inbox := mailstore.Interest{Names: []string{"INBOX"}}
		subs := []*subscription{s.subscribe(1, inbox), s.subscribe(2, inbox)}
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

// TestNotifyClient: a client with NOTIFY learns of mailboxes that nobody has selected as soon as the
// server reports them, without a listing for each new message.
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

// TestWatchStates: the state of each mailbox has its method and the time of its last change.
func TestWatchStates(t *testing.T) {
	onSite(t, 1, withWatchers(1), func(s *site) {
		s.hidden = "NOTIFY"
		in := s.idleIn("INBOX", "Work")
		delivered := time.Now()
		in.arrives(withinPoll, "Work")
		got := s.nodes[0].store.WatchStates(upstream.AccountID("distant", "ada"))
		if len(got) != 2 || !got[1].Reported.After(delivered) {
			s.Fatalf("%+v", got)
		}
		want := []upstream.WatchState{
			{Mailbox: "INBOX", Method: upstream.WatchIdle},
			{Mailbox: "Work", Method: upstream.WatchPoll, Limited: true, Reported: got[1].Reported},
		}
		if !slices.Equal(got, want) {
			s.Errorf("%+v", got)
		}
	})
}

// TestWatchingAtLimit: at the server's limit all clients are admitted, commands do not wait for
// watchers, and all mailboxes stay watched. INBOX is never only polled.
func TestWatchingAtLimit(t *testing.T) {
	for hidden, within := range map[string]time.Duration{"": 3 * promptly, "NOTIFY": withinPoll} {
		for _, limit := range []int{2, 4, 10} {
			onSite(t, 1, nil, func(s *site) {
				s.hidden, s.limit = hidden, limit
				names := append(folders(12), "INBOX")
				in := s.idleIn(names...)
				for range 2 {
					begun := time.Now()
					var commands sync.WaitGroup
					for _, c := range []*siteClient{s.client(0, "secret"), s.client(0, "secret"), s.client(0, "secret")} {
						commands.Go(func() { c.ok("STATUS F5 (MESSAGES)") })
					}
					commands.Wait()
					if took := time.Since(begun); took >= promptly {
						s.Errorf("limit %d without %q: commands took %v", limit, hidden, took)
					}
					elapse(2 * promptly)
					in.arrives(promptly, "INBOX")
					in.arrives(within, names...)
				}
			})
		}
	}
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
		s.watches("1 notify, 1 idle, 1 poll, 0 limited, 2 connections")
		direct.ok(appendTo("Private", "new"))
		elapse(promptly)
		if got := owner.received(); !strings.Contains(got, "* 1 EXISTS") {
			s.Errorf("the owner has got %q", got)
		}
		direct.ok(appendTo("Private2", "new"))
		sub.reports(withinPoll, "Private", "Private2")
	})
}
