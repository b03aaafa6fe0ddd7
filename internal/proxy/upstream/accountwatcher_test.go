package upstream_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/upstream"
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

func preferNotify(o *upstream.ServerOptions) { o.PreferNotify = true }

// TestNotifyWatchesAll: one connection of each node reports all changes of all mailboxes promptly.
func TestNotifyWatchesAll(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for _, hidden := range []string{"", "QRESYNC"} {
			onSite(t, nodes, preferNotify, func(s *site) {
				s.hidden = hidden
				names := append(folders(11), "INBOX")
				in := s.idleIn(names...)
				s.watches(fmt.Sprintf("%d notify, %d idle, 0 poll, 0 limited, %d connections", 12-nodes, nodes, nodes))
				if n := s.connections(); n > 2*nodes { // one for comparisons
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
	onSite(t, 1, preferNotify, func(s *site) {
		in := s.idleIn("F0", "F1")
		in.clients["F0"].HangUp()
		elapse(settled)
		s.watches("0 notify, 1 idle, 0 poll, 0 limited, 1 connections")
		in.arrives(promptly, "F1")
	})
}

// TestNotifyFails: polls find the changes that NOTIFY does not report. If the server refuses or
// ends NOTIFY, IDLE takes over.
func TestNotifyFails(t *testing.T) {
	const byIdle = "0 notify, 3 idle, 0 poll, 0 limited, 3 connections"
	for name, c := range map[string]struct {
		response, watches string
		within            time.Duration
	}{
		"silent":   {"$ OK if you say so", "2 notify, 1 idle, 0 poll, 0 limited, 1 connections", withinPoll},
		"refused":  {"$ NO [BADEVENT (MessageNew)] no", byIdle, promptly},
		"overflow": {"* OK [NOTIFICATIONOVERFLOW] too much\r\n$ OK done", byIdle, promptly},
		"crash":    {"$ MAYBE", byIdle, promptly},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 1, preferNotify, func(s *site) {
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
	onSite(t, 1, preferNotify, func(s *site) {
		in := s.idleIn("INBOX", "F0", "F1")
		s.kick()
		in.arrives(3*promptly, "INBOX", "F1")
		s.watches("2 notify, 1 idle, 0 poll, 0 limited, 1 connections")
	})
}

// TestIdleThenPolling: without NOTIFY, INBOX gets IDLE even if it is selected last. The mailboxes
// beyond the limit are polled on one connection.
func TestIdleThenPolling(t *testing.T) {
	for _, hidden := range []string{"NOTIFY", "NOTIFY QRESYNC CONDSTORE LIST-STATUS IMAP4rev2"} {
		onSite(t, 1, withWatchers(2), func(s *site) {
			s.hidden = hidden
			names := append(folders(40), "INBOX")
			in := s.idleIn(names...)
			s.watches("0 notify, 2 idle, 39 poll, 39 limited, 2 connections")
			in.arrives(promptly, "INBOX")
			in.arrives(withinPoll, "F0", "F1", "F20", "F39")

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
			if slices.ContainsFunc(s.commands, other) || len(s.conns) != 1 {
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
				s.nodes[(i+1)%3].store.Hint([]string{"Ada", "ada@example.org"}[i%2])
				in.expect(2*promptly, name)
			}
		})
	}
}

// TestHintDuringPoll: the running poll may have asked before the delivery, so another one follows.
func TestHintDuringPoll(t *testing.T) {
	for offset := roundTrip / 4; offset < 6*roundTrip; offset += roundTrip / 2 {
		onSite(t, 1, withWatchers(1), func(s *site) {
			s.hidden = "NOTIFY"
			in := s.idleIn("INBOX", "Work")
			s.nodes[0].store.Hint("ada") // starts the poll
			elapse(offset)
			in.deliver("Work")
			s.nodes[0].store.Hint("ada")
			in.expect(2*promptly, "Work")
		})
	}
}

// TestHintsAreCoalesced: many hints need few commands, and hints for other users need none.
func TestHintsAreCoalesced(t *testing.T) {
	onSite(t, 2, preferNotify, func(s *site) {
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

// TestWatchStates: the state of each mailbox has its method and the time of its last change.
func TestWatchStates(t *testing.T) {
	onSite(t, 1, withWatchers(1), func(s *site) {
		s.hidden = "NOTIFY"
		in := s.idleIn("INBOX", "Work")
		delivered := time.Now()
		in.arrives(withinPoll, "Work")
		var got []upstream.WatchState
		for _, w := range s.nodes[0].store.AccountsOf("ada")[0].Watches {
			got = append(got, w.WatchState)
		}
		slices.SortFunc(got, func(a, b upstream.WatchState) int { return strings.Compare(a.Mailbox, b.Mailbox) })
		if len(got) != 2 || !got[1].Reported.After(delivered) {
			s.Fatalf("%+v", got)
		}
		want := []upstream.WatchState{
			{Mailbox: "INBOX", Method: upstream.WatchIdle},
			{Mailbox: "Work", Method: upstream.WatchPoll, Limited: true, Reported: got[1].Reported},
		}
		if !slices.Equal(got, want) {
			s.Errorf("got %+v, want %+v", got, want)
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
					clients := []*siteClient{s.client(0, "secret"), s.client(0, "secret"), s.client(0, "secret")}
					begun := time.Now()
					var commands sync.WaitGroup
					for _, c := range clients {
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

// TestNoopUnderNotify: NOOP shows a change that NOTIFY has not reported, and does not open an
// unchanged mailbox again.
func TestNoopUnderNotify(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.answer("NOTIFY SET", "$ OK if you say so")
		in := s.idleIn("F0", "F1")
		c := s.client(0, "secret", "SELECT F0")
		for i := 1; i <= 2; i++ {
			in.deliver("F0")
			c.ok("NOOP", fmt.Sprintf("* %d EXISTS", i))
			elapse(promptly)
			s.heard("")
			c.ok("NOOP")
			if n := s.heard("EXAMINE"); n > 0 {
				s.Errorf("EXAMINE %d times for a NOOP", n)
			}
		}
	})
}

// TestStoreAfterUnknownChange: a STORE whose answer repeats a part of another client's change must
// not be published in place of that change.
func TestStoreAfterUnknownChange(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.silent = true
		direct := s.direct()
		direct.ok(appendTo("INBOX", "one"))
		direct.ok(appendTo("INBOX", "two"))
		direct.ok("SELECT INBOX")
		c := s.client(0, "secret", "SELECT INBOX")
		elapse(settled)
		direct.ok(`STORE 1:2 +FLAGS (\Flagged)`)
		answers := c.ok(`STORE 2 +FLAGS (\Flagged)`) + c.ok("NOOP")
		if !strings.Contains(answers, "* 1 FETCH") {
			s.Errorf("no new flags of the first message: %q", answers)
		}
	})
}

// TestOneMailboxForEachPassword: two devices that the server would admit directly both get IDLE.
// NOTIFY would need a third connection for resyncs.
func TestOneMailboxForEachPassword(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.limit = 2
		s.accept("secret", "phone")
		in := s.idleIn("INBOX")
		in.writer.ok("CREATE F0")
		in.clients["F0"] = s.client(0, "phone", "SELECT F0")
		in.clients["F0"].Send("i IDLE\r\n")
		elapse(settled)
		s.watches("0 notify, 2 idle, 0 poll, 0 limited, 2 connections")
		in.arrives(promptly, "INBOX", "F0")
	})
}

// TestSwitchingMailboxes: a client that selects one mailbox after the other does not start NOTIFY,
// which would cost a login each time.
func TestSwitchingMailboxes(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		c := s.client(0, "secret", "CREATE Other")
		for range 10 {
			for _, name := range []string{"INBOX", "Other"} {
				c.ok("SELECT " + name)
				elapse(promptly)
			}
		}
		if n := s.heard("NOTIFY"); n > 0 {
			s.Errorf("NOTIFY %d times", n)
		}
	})
}

// TestDistantIdle: after a distant server's report, new mail needs one round trip to end IDLE, and
// one to read the change.
func TestDistantIdle(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		in := s.idleIn("INBOX")
		in.arrives(promptly, "INBOX") // now IDLE is known to work, and no NOOP interrupts it
		in.arrives(3*roundTrip, "INBOX")
	})
}
