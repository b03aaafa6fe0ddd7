package upstream_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// forEachServer runs f on two nodes, in front of a server with and without QRESYNC.
func forEachServer(t *testing.T, change func(*upstream.ServerOptions), f func(s *site)) {
	for _, hidden := range []string{"", "QRESYNC"} {
		t.Run("without "+hidden, func(t *testing.T) {
			onSite(t, 2, change, func(s *site) {
				s.hidden = hidden
				f(s)
			})
		})
	}
}

// TestNoopShowsAllChanges: NOOP and CHECK show each acknowledged write at once, wherever it was made,
// even if IDLE reports nothing.
func TestNoopShowsAllChanges(t *testing.T) {
	for _, silent := range []bool{false, true} {
		forEachServer(t, nil, func(s *site) {
			s.silent = silent
			readers := []*siteClient{s.client(0, "secret", "SELECT INBOX"), s.client(1, "secret", "SELECT INBOX")}
			show := func(want string) {
				s.Helper()
				readers[0].ok("NOOP", want)
				readers[1].ok("CHECK", want)
				readers[0], readers[1] = readers[1], readers[0]
			}
			for _, writer := range []*siteClient{s.client(0, "secret"), s.client(1, "secret"), s.direct()} {
				writer.ok(appendTo("INBOX", "one"))
				show("* 1 EXISTS")
				writer.ok("SELECT INBOX")
				writer.ok(`STORE 1 +FLAGS (\Deleted)`)
				show(`\Deleted`)
				writer.ok("EXPUNGE")
				show("* 1 EXPUNGE")
			}
		})
	}
}

// TestSelectShowsAllChanges: SELECT shows flags that the mailbox's watcher has not been told.
func TestSelectShowsAllChanges(t *testing.T) {
	forEachServer(t, nil, func(s *site) {
		s.silent = true
		direct := s.direct()
		direct.ok(appendTo("INBOX", "one"))
		direct.ok("SELECT INBOX")
		for node := range 2 {
			s.client(node, "secret", "SELECT INBOX", "FETCH 1 (FLAGS)")
		}
		for node := range 2 {
			c, keyword := s.client(node, "secret"), fmt.Sprint("work", node)
			direct.ok("STORE 1 FLAGS (" + keyword + ")")
			c.ok("SELECT INBOX")
			c.ok("FETCH 1 (FLAGS)", "FLAGS ("+keyword)
		}
	})
}

// TestNoopsShareAQuestion: simultaneous NOOPs of many clients need few commands, and no further
// connection.
func TestNoopsShareAQuestion(t *testing.T) {
	forEachServer(t, nil, func(s *site) {
		var clients []*siteClient
		for node := range 20 {
			clients = append(clients, s.client(node, "secret", "SELECT INBOX"))
		}
		elapse(2 * time.Minute)
		s.heard("")
		var all sync.WaitGroup
		for _, c := range clients {
			all.Go(func() { c.ok("NOOP") })
		}
		all.Wait()
		s.set(func() {
			if noops := strings.Count(fmt.Sprint(s.commands), "NOOP"); noops == 0 || noops > 2*len(s.nodes)+1 || len(s.conns) != len(s.nodes) {
				s.Errorf("commands %q on %d connections", s.commands, len(s.conns))
			}
		})
	})
}

// TestSilentIdle: if IDLE reports nothing, from the start or later, a waiting client gets new mail
// within PollMax. If IDLE works, the server is not polled.
func TestSilentIdle(t *testing.T) {
	forEachServer(t, nil, func(s *site) {
		s.silent = true
		c, direct, messages := s.client(0, "secret", "SELECT INBOX"), s.direct(), 0
		c.Send("i IDLE\r\n")
		arrives := func(within time.Duration) {
			s.Helper()
			direct.ok(appendTo("INBOX", "new"))
			messages++
			elapse(within)
			if got := c.received(); !strings.Contains(got, fmt.Sprintf("* %d EXISTS", messages)) {
				s.Errorf("message %d: %q after %v", messages, got, within)
			}
		}
		const poll = 35 * time.Second // PollMax with its jitter
		elapse(2 * time.Minute)
		arrives(poll)
		s.set(func() { s.silent = false })
		elapse(poll)
		arrives(time.Second)
		s.heard("")
		elapse(time.Minute)
		if n := s.heard(""); n > 0 {
			s.Errorf("%d commands although IDLE works", n)
		}
		s.set(func() { s.silent = true })
		elapse(5 * time.Minute)
		arrives(5 * time.Minute) // the regular comparison finds it
		arrives(poll)
	})
}

// TestIdleOnDovecot: only the renewal of IDLE interrupts it, so that Dovecot can hibernate the connection.
func TestIdleOnDovecot(t *testing.T) {
	forEachServer(t, nil, func(s *site) {
		s.isDovecot = true
		c := s.client(0, "secret", "SELECT INBOX")
		c.Send("i IDLE\r\n")
		elapse(time.Minute)
		s.heard("")
		elapse(25 * time.Minute)
		if n := s.heard(""); n > 0 {
			s.Errorf("%d commands before the renewal", n)
		}
		elapse(4 * time.Minute)
		if n := s.heard("IDLE"); n != 1 {
			s.Errorf("%d renewals", n)
		}
	})
}

// TestNoIdle: the operator can switch IDLE off.
func TestNoIdle(t *testing.T) {
	forEachServer(t, func(o *upstream.ServerOptions) { o.NoIdle = true }, func(s *site) {
		c := s.client(0, "secret", "SELECT INBOX")
		c.Send("i IDLE\r\n")
		s.direct().ok(appendTo("INBOX", "new"))
		elapse(3 * time.Second)
		if got, idles := c.received(), s.heard("IDLE"); !strings.Contains(got, "* 1 EXISTS") || idles > 0 {
			s.Errorf("%q after %d IDLE commands", got, idles)
		}
	})
}

// TestNoopAfterBreak: a NOOP that finds the watcher's connection broken waits for the next one.
func TestNoopAfterBreak(t *testing.T) {
	forEachServer(t, nil, func(s *site) {
		clients := []*siteClient{s.client(0, "secret", "SELECT INBOX"), s.client(1, "secret", "SELECT INBOX")}
		for i, c := range clients {
			elapse(time.Second)
			s.kick()
			s.direct().ok(appendTo("INBOX", "new"))
			c.ok("NOOP", fmt.Sprintf("* %d EXISTS", i+1))
		}
	})
}

// TestHungConnection: if one process of the server stops, NOOP and FETCH get another connection after
// CheckTimeout, and the mailbox is watched there.
func TestHungConnection(t *testing.T) {
	for _, command := range []string{"NOOP", "FETCH 1 (BODY[])"} {
		forEachServer(t, nil, func(s *site) {
			direct := s.direct()
			direct.ok(appendTo("INBOX", "one"))
			waiting, active := s.client(0, "secret", "SELECT INBOX"), s.client(0, "secret", "SELECT INBOX")
			waiting.Send("i IDLE\r\n")
			elapse(settled)
			s.suspendConnections()
			direct.ok(appendTo("INBOX", "two"))
			began := time.Now()
			active.ok(command)
			if took, limit := time.Since(began), connpool.DefaultOptions(nil).CheckTimeout+2*time.Second; took > limit {
				s.Errorf("%s takes %v", command, took)
			}
			elapse(promptly)
			if got := waiting.received(); !strings.Contains(got, "* 2 EXISTS") {
				s.Errorf("the client in IDLE has got %q", got)
			}
		})
	}
}
