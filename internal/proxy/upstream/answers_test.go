package upstream_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// A link is the network between the nodes and the server of a site. Tests change it at any time.
type link struct {
	mu      sync.Mutex
	delay   time.Duration       // of each command
	rewrite func(string) string // changes responses; nil: none
	last    string              // the server goes down after a response with this text
	late    string              // the next response with this text takes three seconds
	down    bool
}

var errDown = errors.New("the server is down")

func (l *link) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

// install puts the link in front of the server.
func (l *link) install(o *upstream.ServerOptions) {
	connect := o.Dialer.Connect
	o.Dialer.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
		l.mu.Lock()
		down := l.down
		l.mu.Unlock()
		if down {
			return nil, errDown
		}
		c, err := connect(ctx, network, address)
		return &linkConn{Conn: c, link: l}, err
	}
}

type linkConn struct {
	net.Conn
	link   *link
	unread string
}

func (c *linkConn) Write(p []byte) (int, error) {
	c.link.mu.Lock()
	delay, down := c.link.delay, c.link.down
	c.link.mu.Unlock()
	if down {
		return 0, errDown
	}
	if delay > 0 {
		data := append([]byte(nil), p...)
		time.AfterFunc(delay, func() { c.Conn.Write(data) })
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *linkConn) Read(p []byte) (int, error) {
	for c.unread == "" {
		n, err := c.Conn.Read(p)
		if err != nil {
			return 0, err
		}
		if c.link.isLate(string(p[:n])) {
			elapse(3 * time.Second)
		}
		if !c.pass(string(p[:n])) {
			return 0, errDown
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (l *link) isLate(responses string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	isLate := l.late != "" && strings.Contains(responses, l.late)
	if isLate {
		l.late = ""
	}
	return isLate
}

// pass makes responses readable, unless the server is down.
func (c *linkConn) pass(responses string) bool {
	l := c.link
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return false
	}
	if l.rewrite != nil {
		responses = l.rewrite(responses)
	}
	c.unread = responses
	l.down = l.last != "" && strings.Contains(responses, l.last)
	return true
}

// behindLink runs f on two nodes, in front of a server with and without QRESYNC.
func behindLink(t *testing.T, f func(s *site, l *link)) {
	for _, hidden := range []string{"", "QRESYNC"} {
		t.Run("without "+hidden, func(t *testing.T) {
			l := new(link)
			onSite(t, 2, l.install, func(s *site) {
				s.hidden = hidden
				f(s, l)
				l.set(func() { l.delay = 0 })
				elapse(time.Minute) // until delayed commands have arrived
			})
		})
	}
}

// refused runs a command that must get NO with the given text.
func (c *siteClient) refused(command, want string) {
	c.t.Helper()
	if answer := c.run(command); !strings.Contains(answer, fmt.Sprintf("t%d NO %s", c.tags, want)) {
		c.t.Errorf("%.40q: answer %q, want NO %s", command, answer, want)
	}
}

// TestAcknowledgedWriteGetsOK: the server goes down right after its OK. The client gets OK too, and
// no later command claims to have worked on the new message before it can.
func TestAcknowledgedWriteGetsOK(t *testing.T) {
	for _, write := range []struct {
		command, acknowledgement, next string
		isStillDown                    bool
	}{
		{appendTo("INBOX", "second"), "OK [APPENDUID", `UID STORE 2 +FLAGS (\Flagged)`, false},
		{appendTo("INBOX", "second"), "OK [APPENDUID", "UID FETCH 2 (FLAGS)", true},
		{"UID COPY 1 INBOX", "OK [COPYUID", `UID STORE 2 +FLAGS (\Flagged)`, true},
		{"UID COPY 1 INBOX", "OK [COPYUID", "UID FETCH 2 (FLAGS)", false},
	} {
		behindLink(t, func(s *site, l *link) {
			c := s.client(0, "secret", appendTo("INBOX", "first"), "SELECT INBOX")
			c.ok("IDLE\r\nDONE") // otherwise the NOOP would end the session
			elapse(time.Second)
			l.set(func() {
				l.last = write.acknowledgement
				l.rewrite = func(responses string) string { return strings.SplitAfter(responses, "APPEND completed\r\n")[0] }
			})
			c.ok(write.command, write.acknowledgement)
			c.refused("NOOP", "[UNAVAILABLE]")
			if write.isStillDown {
				if answer := c.run(write.next); answer != closed {
					s.Errorf("%s: got %q, want only the end of the connection", write.next, answer)
				}
				return
			}
			l.set(func() { l.last, l.down = "", false })
			elapse(time.Minute)
			c.ok(write.next, "* 2 EXISTS", "* 2 FETCH")
		})
	}
}

// TestAcknowledgedCreateGetsOK: the answer to the STATUS behind CREATE does not matter.
func TestAcknowledgedCreateGetsOK(t *testing.T) {
	behindLink(t, func(s *site, l *link) {
		c := s.client(0, "secret")
		l.set(func() {
			l.last = "CREATE completed"
			l.rewrite = func(responses string) string { return strings.SplitAfter(responses, "CREATE completed\r\n")[0] }
		})
		c.ok("CREATE Work")
	})
}

// TestLateListingUndoesNoStore: the watcher gets older flags after a download has set \Seen on another connection.
func TestLateListingUndoesNoStore(t *testing.T) {
	behindLink(t, func(s *site, l *link) {
		s.hidden += " CONDSTORE"
		phone := s.client(0, "secret", appendTo("INBOX", "first"), "SELECT INBOX")
		s.client(0, "secret", "SELECT INBOX")
		elapse(time.Second)
		l.set(func() { l.late = "BODY[]" })
		var download sync.WaitGroup
		download.Go(func() { phone.ok("FETCH 1 BODY[]", `\Seen`) })
		elapse(time.Second / 4)
		l.set(func() { l.late = "FETCH (UID 1 FLAGS ())" }) // the watcher lists the mailbox on a second connection
		download.Wait()
		elapse(time.Minute)

		var reports []bool // of \Seen
		s.set(func() {
			for _, e := range s.published {
				if e.Change != nil && len(e.Change.Flags) > 0 {
					reports = append(reports, e.Change.Flags[0].Flags.System&mailbox.Seen != 0)
				}
			}
		})
		first := slices.Index(reports, true)
		if first < 0 || slices.Contains(reports[first:], false) {
			s.Errorf("the events say that the message is read: %v", reports)
		}
	})
}

// TestSlowServer: each command has its effects and reports them, on the leader and on another node.
func TestSlowServer(t *testing.T) {
	for _, delay := range []time.Duration{700 * time.Millisecond, 3 * time.Second} {
		behindLink(t, func(s *site, l *link) {
			clients := []*siteClient{s.client(0, "secret"), s.client(1, "secret")}
			l.set(func() { l.delay = delay })
			for _, c := range clients {
				c.ok("SELECT INBOX")
			}
			for i, c := range clients {
				c.ok("NOOP")
				c.ok(appendTo("INBOX", "draft"), "* 1 EXISTS")
				c.ok(fmt.Sprintf(`UID STORE %d +FLAGS (\Deleted)`, i+1), `\Deleted`)
				c.ok("EXPUNGE", "* 1 EXPUNGE")
			}
		})
	}
}

// TestNoopWaitsForSlowServer: NOOP shows new mail as long as the server answers within its timeout.
func TestNoopWaitsForSlowServer(t *testing.T) {
	behindLink(t, func(s *site, l *link) {
		clients := []*siteClient{s.client(0, "secret", "SELECT INBOX"), s.client(1, "secret", "SELECT INBOX")}
		elapse(time.Second)
		l.set(func() { l.delay = 14 * time.Second })
		for i, c := range clients {
			s.direct().ok(appendTo("INBOX", "new"))
			c.ok("NOOP", fmt.Sprintf("* %d EXISTS", i+1))
		}
	})
}

// TestExpungeCoversEarlierChanges: EXPUNGE removes messages that the client has not heard of, and
// reports the changes of others, even if IDLE reports nothing.
func TestExpungeCoversEarlierChanges(t *testing.T) {
	forEachServer(t, nil, func(s *site) {
		s.silent = true
		direct := s.direct()
		direct.ok("SELECT INBOX")
		clients := []*siteClient{s.client(0, "secret", "SELECT INBOX"), s.client(1, "secret", "SELECT INBOX")}
		for _, c := range clients {
			direct.ok(appendTo("INBOX", "old"))
			c.ok("NOOP", "* 1 EXISTS")
			c.ok("EXPUNGE")
			direct.ok(`STORE 1 +FLAGS (\Deleted)`)
			direct.ok("EXPUNGE")
			c.ok("EXPUNGE", "* 1 EXPUNGE")
			direct.ok(appendTo(`INBOX (\Deleted)`, "untold"))
			c.ok("EXPUNGE")
			direct.ok("STATUS INBOX (MESSAGES)", "MESSAGES 0")
			direct.ok("NOOP")
		}
	})
}

// TestWritesDoNotWaitForWatcher: with QRESYNC, commands on a mailbox that has just changed take a few
// round trips, also while the mailbox's watcher is still catching up. Time is fake.
func TestWritesDoNotWaitForWatcher(t *testing.T) {
	const maxTrips = 5 // DONE, NOOP, the command, and two reads of its effects
	const warmUp = 2   // rounds in which the nodes open connections
	onSite(t, 2, nil, func(s *site) {
		clients := []*siteClient{s.client(0, "secret", "SELECT INBOX"), s.client(1, "secret", "SELECT INBOX")}
		for i := range warmUp + 2 {
			elapse(time.Second)
			c, other := clients[i%2], clients[1-i%2]
			for _, step := range []struct {
				client        *siteClient
				command, want string
			}{
				{c, appendTo("INBOX", "draft"), "* 1 EXISTS"},
				{c, fmt.Sprintf(`UID STORE %d +FLAGS (\Deleted)`, i+1), `\Deleted`},
				{other, "EXPUNGE", ""},
			} {
				begun := time.Now()
				step.client.ok(step.command, step.want)
				if trips := time.Since(begun) / roundTrip; trips > maxTrips && i >= warmUp {
					s.Errorf("%.20q takes %d round trips", step.command, trips)
				}
			}
			c.ok("NOOP", "* 1 EXPUNGE")
		}
	})
}

// TestExpungeOnStaleConnection: servers go by the flags that a connection knows. If the answer to
// EXPUNGE shows other changes, the command is repeated.
func TestExpungeOnStaleConnection(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.silent = true
		direct := s.direct()
		direct.ok(appendTo("INBOX", "one"))
		direct.ok("SELECT INBOX")
		c := s.client(0, "secret", "SELECT INBOX", `STORE 1 +FLAGS (\Seen)`)
		elapse(time.Second)
		s.heard("")
		direct.ok(`STORE 1 +FLAGS (\Flagged)`)
		c.ok("EXPUNGE", `\Flagged`)
		if n := s.heard("EXPUNGE"); n != 2 {
			s.Errorf("EXPUNGE was sent %d times", n)
		}
	})
}

// TestReadAtConnectionLimit: FETCH must not hold the only connection while it waits to set \Seen.
func TestReadAtConnectionLimit(t *testing.T) {
	l := new(link)
	onSite(t, 1, l.install, func(s *site) {
		s.direct().ok(appendTo("INBOX", "one"))
		c := s.client(0, "secret")
		l.set(func() {
			loggedIn := regexp.MustCompile(`OK \[CAPABILITY [^\]]*\] Logged in`)
			l.rewrite = func(responses string) string {
				return loggedIn.ReplaceAllString(responses, "NO [LIMIT] Maximum number of connections from user+IP exceeded")
			}
		})
		c.ok("SELECT INBOX")
		begun := time.Now()
		c.ok("FETCH 1 BODY[]", `\Seen`, "Subject: one")
		if took := time.Since(begun); took > 5*time.Second { // time is fake
			s.Errorf("FETCH takes %v", took)
		}
	})
}

// TestAppendLimitOfProxy: the lower of the node's and the server's limit applies.
func TestAppendLimitOfProxy(t *testing.T) {
	const servers, own = "APPENDLIMIT=67108864", "APPENDLIMIT=2147483648"
	for announced, want := range map[string]string{"X-NONE": own, "APPENDLIMIT": own, "APPENDLIMIT=4000000000": own, "APPENDLIMIT=1000": "APPENDLIMIT=1000"} {
		l := &link{rewrite: strings.NewReplacer(servers, announced).Replace}
		onSite(t, 1, l.install, func(s *site) {
			c := s.client(0, "secret")
			c.ok("CAPABILITY", want)
			limit, _ := strconv.ParseInt(strings.TrimPrefix(want, "APPENDLIMIT="), 10, 64)
			c.refused("APPEND INBOX {"+strconv.FormatInt(limit+1, 10)+"}", "[TOOBIG]")
		})
	}
}

// TestLoginKeepsRefusal: the client gets the server's words.
func TestLoginKeepsRefusal(t *testing.T) {
	for _, refusal := range []string{"[AUTHORIZATIONFAILED] Create a mailbox first", "[LIMIT] Too many logins, wait an hour"} {
		l := &link{rewrite: strings.NewReplacer("[AUTHENTICATIONFAILED] wrong user name or password", refusal).Replace}
		onSite(t, 1, l.install, func(s *site) {
			s.open(s.nodes[0].ln).refused("LOGIN ada other", refusal)
		})
	}
}

// TestEmptyFolder: an empty name with \Noselect is listed, and can be deleted.
func TestEmptyFolder(t *testing.T) {
	for _, spelling := range []string{"Projects", "Projects/"} {
		l := new(link)
		onSite(t, 1, l.install, func(s *site) {
			s.hidden = "CHILDREN IMAP4rev2" // so that Starling answers LIST itself
			c, direct := s.client(0, "secret"), s.direct()
			direct.ok("CREATE Projects")
			l.set(func() {
				l.rewrite = func(responses string) (out string) {
					for line := range strings.Lines(responses) {
						switch tag, _, _ := strings.Cut(line, " "); {
						case strings.HasPrefix(line, "* LIST") && strings.Contains(line, "Projects"):
							out += `* LIST (\Noselect) "/" ` + spelling + "\r\n" + `* LIST (\NonExistent) "/" Gone` + "\r\n"
						case strings.HasPrefix(line, "* STATUS"):
						case strings.Contains(line, "OK STATUS"):
							out += tag + " NO [NONEXISTENT] not selectable\r\n"
						default:
							out += line
						}
					}
					return out
				}
			})
			answer := c.ok(`LIST () "" *`, `(\Noselect \HasNoChildren) "/" "Projects"`)
			if strings.Contains(answer, "Gone") {
				s.Errorf("a name that does not exist is listed: %q", answer)
			}
			c.ok("DELETE Projects")
			direct.refused("STATUS Projects (MESSAGES)", "[NONEXISTENT]")
		})
	}
}
