package upstream

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A scriptedServer answers as a test specifies. Commands without an answer from
// reply get OK.
type scriptedServer struct {
	t      *testing.T
	o      connpool.Options
	caps   string
	reply  func(command string) string // "" or an answer, with "$" for the tag; a final NUL hangs up
	server *server
	user   *connpool.Account
	// These are created when they are needed.
	store   *Store
	session *session

	mu      sync.Mutex
	conns   []*imaptest.Conn // open connections
	idles   map[*imaptest.Conn]string
	lines   []string // commands received
	idleTag string   // of the last IDLE
	dials   int
	down    bool
	hello   string         // greeting
	most    int            // limit of connections; more are closed without a greeting; 0: none
	speaker *imaptest.Conn // connection of the command that reply answers
	// checkable lets the pool see whether a connection is open, as sockets do.
	checkable bool
}

func newScriptedServer(t *testing.T, change func(*scriptedServer)) *scriptedServer {
	s := &scriptedServer{t: t, caps: "IDLE", idles: map[*imaptest.Conn]string{}}
	s.o = connpool.DefaultOptions(s.dialer())
	if change != nil {
		change(s)
	}
	s.server = &server{Server: connpool.New(s.o), o: ServerOptions{Options: s.o}}
	a, err := s.server.Login(t.Context(), "ada", adaLogin)
	if err != nil {
		t.Fatal(err)
	}
	s.user = a
	t.Cleanup(s.server.Close)
	return s
}

func (s *scriptedServer) connect(context.Context, string, string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dials++
	if s.down {
		return nil, errors.New("connection refused")
	}
	nc := imaptest.NewConn()
	nc.Checkable = s.checkable
	nc.Tap = func(b []byte) { s.hear(nc, string(b)) }
	nc.Ended = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.conns = slices.DeleteFunc(s.conns, func(c *imaptest.Conn) bool { return c == nc })
		delete(s.idles, nc)
	}
	if s.most > 0 && len(s.conns) >= s.most {
		nc.HangUp()
		return nc, nil
	}
	s.conns = append(s.conns, nc)
	nc.Send("* OK [CAPABILITY IMAP4rev1 " + s.caps + "] " + cmp.Or(s.hello, "hi") + "\r\n")
	return nc, nil
}

func (s *scriptedServer) hear(nc *imaptest.Conn, b string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for line := range strings.Lines(b) {
		tag, command, _ := strings.Cut(strings.TrimSpace(line), " ")
		if tag == "DONE" {
			command, tag = tag, s.idles[nc]
			delete(s.idles, nc)
		}
		s.lines = append(s.lines, command)
		if s.speaker = nc; s.reply != nil {
			if text := s.reply(command); text != "" {
				text, hangUp := strings.CutSuffix(text, "\x00")
				nc.Send(strings.NewReplacer("$ ", tag+" ", "\n", "\r\n").Replace(text))
				if hangUp {
					nc.HangUp()
					return
				}
				continue
			}
		}
		switch {
		case strings.HasPrefix(command, "LOGIN"):
			nc.Send(tag + " OK [CAPABILITY IMAP4rev1 " + s.caps + "] in\r\n")
		case command == "IDLE":
			s.idles[nc], s.idleTag = tag, tag
			nc.Send("+ idling\r\n")
		default:
			nc.Send(tag + " OK done\r\n")
		}
	}
}

// tell sends a response to all connections in IDLE.
func (s *scriptedServer) tell(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for nc := range s.idles {
		nc.Send(text + "\r\n")
	}
}

// count returns the number of open connections, and the number of connections in IDLE.
func (s *scriptedServer) count() (open, idle int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns), len(s.idles)
}

func (s *scriptedServer) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// heard counts this command among those received since the last call.
func (s *scriptedServer) heard(command string) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.lines {
		if l == command {
			n++
		}
	}
	s.lines = nil
	return n
}

// oddServer runs f with a Store in front of a server with the mailboxes INBOX and Other. reply
// returns its unusual answers.
func oddServer(t *testing.T, caps string, reply func(command string) string, change func(*ServerOptions), f func(s *testStore, st *scriptedServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		st := newLoginServer(t, caps, reply)
		o := options(st.o.Dialer)
		if change != nil {
			change(&o)
		}
		s := openTestStore(t, o)
		defer s.Close()
		f(s, st)
	})
}

// newLoginServer returns a scriptedServer for a Store that logs in itself.
func newLoginServer(t *testing.T, caps string, reply func(command string) string) *scriptedServer {
	st := &scriptedServer{t: t, caps: caps, idles: map[*imaptest.Conn]string{}}
	st.o.Dialer = st.dialer()
	st.reply = func(command string) string {
		if reply != nil {
			if text := reply(command); text != "" {
				return text
			}
		}
		switch verb, rest, _ := strings.Cut(command, " "); verb {
		case "SELECT", "EXAMINE":
			return "* 3 EXISTS\n* OK [UIDVALIDITY 7] valid\n$ OK done\n"
		case "STATUS":
			name, _, _ := strings.Cut(rest, " ")
			return "* STATUS " + name + " (MESSAGES 3 UIDNEXT 10 UIDVALIDITY 7 UNSEEN 1)\n$ OK done\n"
		case "LIST":
			return "* LIST () \"/\" INBOX\n$ OK done\n"
		}
		return ""
	}
	return st
}

// came returns the commands received since the last call.
func (s *scriptedServer) came() (lines []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lines, s.lines = s.lines, nil
	return lines
}

// messageServer returns a server for a fetcher or a searcher. By default its mailbox has the UIDVALIDITY 7.
func messageServer(reply func(command string) string) *scriptedServer {
	s := &scriptedServer{caps: "LITERAL+", idles: map[*imaptest.Conn]string{}}
	s.reply = func(command string) string {
		if strings.HasPrefix(command, "LOGIN") {
			return ""
		}
		text := reply(command)
		if text == "" && strings.HasPrefix(command, "EXAMINE") {
			return "* OK [UIDVALIDITY 7] valid\n* OK [UIDNEXT 1000] next\n$ OK done\n"
		}
		return text
	}
	return s
}

func (s *scriptedServer) dialer() *imapclient.Dialer {
	return &imapclient.Dialer{Addr: "mail.example.org:143", Security: imapclient.Plain, Limits: imapclient.DefaultLimits(),
		Timeouts: imapclient.DefaultTimeouts(), Connect: s.connect}
}

func (s *scriptedServer) read(t testing.TB) *reader { return readOn(t, s.dialer()) }

// take is came without the logins.
func (s *scriptedServer) take() []string {
	return slices.DeleteFunc(s.came(), func(command string) bool { return strings.HasPrefix(command, "LOGIN") })
}

// cut closes all connections.
func (s *scriptedServer) cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, nc := range s.conns {
		nc.HangUp()
	}
}

// adaLogin is for tests that use a pool without a Store.
var adaLogin = connpool.Login{Auth: imapclient.PasswordLogin("ada", "secret")}
