package upstream_test

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
)

const (
	exchangeGreeting = "The Microsoft Exchange IMAP4 service is ready."
	// notInExchange are extensions of the site's server that Exchange lacks.
	notInExchange = "QRESYNC CONDSTORE OBJECTID ESEARCH IMAP4rev2 NOTIFY"
)

// An exchange makes the server of a site behave like Microsoft Exchange.
type exchange struct {
	greeting string

	mu       sync.Mutex
	unlisted []string // UIDs that are counted, but that FETCH and SEARCH omit
	stale    []string // commands that have asked for the status of their connection's mailbox
}

func (e *exchange) install(o *upstream.ServerOptions) {
	connect := o.Dialer.Connect
	o.Dialer.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := connect(ctx, network, address)
		return &exchangeConn{Conn: c, server: e}, err
	}
}

func (e *exchange) omit(uids ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.unlisted = uids
}

func (e *exchange) staleCommands() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.stale)
}

var fetchedUID = regexp.MustCompile(`^\* \d+ FETCH .*UID (\d+)`)

// withoutUnlisted returns a response as Exchange would send it.
func (e *exchange) withoutUnlisted(line string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	isUnlisted := func(uid string) bool { return slices.Contains(e.unlisted, uid) }
	if match := fetchedUID.FindStringSubmatch(line); match != nil && isUnlisted(match[1]) {
		return ""
	}
	if strings.HasPrefix(line, "* SEARCH") {
		words := slices.DeleteFunc(strings.Fields(line), isUnlisted)
		return strings.Join(words, " ") + "\r\n"
	}
	return line
}

type exchangeConn struct {
	net.Conn
	server   *exchange
	selected string // guarded by server.mu
	greeted  bool
	unread   string
}

func (c *exchangeConn) Read(p []byte) (int, error) {
	for c.unread == "" {
		n, err := c.Conn.Read(p)
		if err != nil {
			return 0, err
		}
		for line := range strings.Lines(string(p[:n])) {
			if !c.greeted {
				line = strings.Replace(line, "] ", "] "+c.server.greeting+" ", 1)
				c.greeted = true
			}
			c.unread += c.server.withoutUnlisted(line)
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *exchangeConn) Write(p []byte) (int, error) {
	c.noteCommands(string(p))
	return c.Conn.Write(p)
}

// noteCommands finds the commands that Exchange would answer with the numbers of an earlier SELECT.
func (c *exchangeConn) noteCommands(text string) {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	justSelected := false
	for line := range strings.Lines(strings.ReplaceAll(text, `"`, "")) {
		words := strings.Fields(line)
		isStale := false
		switch {
		case len(words) < 2:
		case words[1] == "SELECT", words[1] == "EXAMINE":
			c.selected = words[2]
			justSelected = true
		case words[1] == "UNSELECT", words[1] == "CLOSE":
			c.selected = ""
		case words[1] == "STATUS":
			isStale = strings.EqualFold(words[2], c.selected)
		case words[1] == "LIST":
			isStale = c.selected != "" && strings.Contains(line, "STATUS")
		}
		if isStale && !justSelected {
			c.server.stale = append(c.server.stale, line)
		}
	}
}

// TestStatusOfSelectedMailboxAtExchange: the mailbox is closed or opened again before STATUS, but only
// at Exchange, since that is expensive.
func TestStatusOfSelectedMailboxAtExchange(t *testing.T) {
	for _, server := range []struct {
		name, greeting, hidden string
		staysSelected          bool
	}{
		{name: "Exchange", greeting: exchangeGreeting},
		{name: "Exchange without UNSELECT", greeting: "Microsoft Exchange Server 2003 IMAP4rev1 server", hidden: " UNSELECT LIST-STATUS"},
		{name: "another server", greeting: "ready", staysSelected: true},
	} {
		for _, command := range []string{
			"STATUS Work (MESSAGES UNSEEN UIDNEXT)",
			`LIST "" Work RETURN (STATUS (MESSAGES))`,
		} {
			t.Run(server.name+"/"+command, func(t *testing.T) {
				e := &exchange{greeting: server.greeting}
				onSite(t, 1, e.install, func(s *site) {
					s.set(func() { s.hidden = notInExchange + server.hidden })
					direct := s.direct()
					direct.ok("CREATE Work")
					direct.ok(appendTo("Work", "first"))
					desktop := s.client(0, "secret", "SELECT Work")
					phone := s.client(0, "secret")
					for count := 2; count <= 4; count++ {
						direct.ok(appendTo("Work", "new"))
						elapse(time.Second)
						phone.ok(command, fmt.Sprint("MESSAGES ", count))
						desktop.ok("NOOP", fmt.Sprintf("* %d EXISTS", count))
					}
					if stale := e.staleCommands(); (len(stale) > 0) != server.staysSelected {
						s.Errorf("asked about the selected mailbox: %q", stale)
					}
				})
			})
		}
	}
}

// TestStatusInOtherCaseAtExchange: there the name means the selected mailbox too.
func TestStatusInOtherCaseAtExchange(t *testing.T) {
	e := &exchange{greeting: exchangeGreeting}
	onSite(t, 1, e.install, func(s *site) {
		s.set(func() { s.hidden = notInExchange })
		direct := s.direct()
		direct.ok("CREATE Work")
		direct.ok("CREATE WORK")
		s.client(0, "secret", "SELECT Work", "STATUS WORK (MESSAGES)")
		if stale := e.staleCommands(); len(stale) > 0 {
			s.Errorf("asked about the selected mailbox: %q", stale)
		}
	})
}

// TestMessageCountedBeforeListed: only the newest messages of Exchange may appear late. All others
// mean that the mailbox was restored, and its clients must start again.
func TestMessageCountedBeforeListed(t *testing.T) {
	for _, c := range []struct {
		name, greeting string
		old, added     int
		late           []string
		selectsLater   bool // the first listing lacks the messages
		isRestore      bool
	}{
		{name: "newest", greeting: exchangeGreeting, old: 2, added: 1, late: []string{"3"}},
		{name: "two newest", greeting: exchangeGreeting, old: 2, added: 2, late: []string{"3", "4"}},
		{name: "newest of two", greeting: exchangeGreeting, old: 2, added: 2, late: []string{"4"}},
		{name: "in an empty mailbox", greeting: exchangeGreeting, added: 1, late: []string{"1"}},
		{name: "before SELECT", greeting: exchangeGreeting, old: 2, added: 1, late: []string{"3"}, selectsLater: true},
		{name: "below a listed UID", greeting: exchangeGreeting, old: 2, added: 2, late: []string{"3"}, isRestore: true},
		{name: "at another server", greeting: "ready", old: 2, added: 1, late: []string{"3"}, isRestore: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := &exchange{greeting: c.greeting}
			onSite(t, 1, e.install, func(s *site) {
				s.set(func() { s.hidden = notInExchange })
				direct := s.direct()
				deliver := func(count int) {
					for range count {
						direct.ok(appendTo("INBOX", "mail"))
					}
					elapse(5 * time.Second)
				}
				deliver(c.old)
				client := s.client(0, "secret")
				if !c.selectsLater {
					client.ok("SELECT INBOX")
				}
				e.omit(c.late...)
				deliver(c.added)
				if c.selectsLater {
					client.ok("SELECT INBOX", fmt.Sprintf("* %d EXISTS", c.old))
				}
				e.omit()
				deliver(1)
				elapse(10 * time.Minute) // until the next comparison

				if c.isRestore {
					answer := client.received()
					if !strings.Contains(answer, "* BYE") {
						answer = client.run("NOOP")
					}
					if !strings.Contains(answer, "* BYE") {
						s.Errorf("got %q, want BYE", answer)
					}
					return
				}
				total := c.old + c.added + 1
				client.ok("NOOP", fmt.Sprintf("* %d EXISTS", total))
				for uid := 1; uid <= total; uid++ {
					client.ok(fmt.Sprintf("FETCH %d (UID)", uid), fmt.Sprintf("(UID %d)", uid))
				}
			})
		})
	}
}
