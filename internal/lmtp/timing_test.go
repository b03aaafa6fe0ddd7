package lmtp

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/callout"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/network/clientconn"
)

// A pipedSession is one connection without a socket, for tests with fake time. The server cannot write
// until the client reads.
type pipedSession struct {
	*dialogue
	server *Server
	conn   *conn
	store  *fakeStore
}

func newPipedSession(t *testing.T, change func(*Options)) *pipedSession {
	t.Helper()
	names, err := auth.NewNormalizer(auth.NameOptions{DefaultDomain: "example.org"})
	if err != nil {
		t.Fatal(err)
	}
	s := &pipedSession{store: newFakeStore()}
	o := Options{Store: s.store, Names: names, Timeout: time.Hour}
	if change != nil {
		change(&o)
	}
	near, far := net.Pipe()
	s.server = New(o)
	accepted, err := clientconn.Accept(far, new(clientconn.Options))
	if err != nil {
		t.Fatal(err)
	}
	s.conn = s.server.open(t.Context(), accepted)
	go s.conn.Serve()
	t.Cleanup(func() { near.Close() })
	s.dialogue = &dialogue{t: t, Conn: near, r: bufio.NewReader(near)}
	s.expect("220 ")
	s.say("LHLO x", "250 ")
	s.say("MAIL FROM:<>", "250 ")
	return s
}

// say sends a command, and reads its reply.
func (d *dialogue) say(command, reply string) {
	d.t.Helper()
	d.send("%s\r\n", command)
	d.expect(reply)
}

// toBackend routes all users but bob to a backend that sends these replies.
func toBackend(replies ...string) func(*Options) {
	dial := func(context.Context) (net.Conn, string, error) {
		near, far := net.Pipe()
		go replyAndFallSilent(far, append([]string{"220 x", "250 LHLO", "250 MAIL"}, replies...))
		return near, "", nil
	}
	return func(o *Options) {
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(context.Context, string) (*Route, error) { return &Route{Address: "backend", Dial: dial}, nil }
	}
}

// TestSlowSenderReachesBackend: the sender's time does not count against the backend.
func TestSlowSenderReachesBackend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newPipedSession(t, toBackend("250 RCPT", "354 DATA", "250 saved", "221 bye"))
		s.say("RCPT TO:<alice>", "250 ")
		s.say("DATA", "354 ")
		for range 3 {
			time.Sleep(s.server.o.Timeout / 2)
			s.send("x\r\n")
		}
		s.say(".", "250 ")
		s.say("QUIT", "221 ")
	})
}

// TestOnlyWaitingSendersAreSymptoms: a sender that pauses, or whose connection has ended, waits for no reply.
func TestOnlyWaitingSendersAreSymptoms(t *testing.T) {
	for user, reply := range map[string]string{"alice": "", "panic": "421 "} {
		synctest.Test(t, func(t *testing.T) {
			s := newPipedSession(t, nil)
			for range 10 {
				s.say("RCPT TO:<"+user+">", "250 ")
			}
			if reply != "" {
				s.say("DATA", "354 ")
				s.say(".", reply)
				io.Copy(io.Discard, s.r)
			}
			time.Sleep(10 * time.Minute)
			if symptoms := s.server.frontend.Stages().Symptoms(); len(symptoms) > 0 {
				t.Errorf("%s: got %+v", user, symptoms)
			}
		})
	}
}

// TestRefusalRequestsCallout: a callout tells an outage from an unknown user, at the server that has refused.
func TestRefusalRequestsCallout(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Options)
		want   string
	}{
		"this node":           {nil, fmt.Sprintf("[%q]", callout.ThisNode)},
		"a backend":           {toBackend("550 5.1.1 unknown", "221 bye"), `["backend"]`},
		"a broken connection": {toBackend("nonsense"), "[]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newPipedSession(t, c.change)
			s.say("RCPT TO:<nobody>", "")
			time.Sleep(10 * time.Minute)
			servers := s.server.frontend.Stages().Callouts.Begin()
			if got := fmt.Sprintf("%q", servers); got != c.want {
				t.Errorf("%s: got %s, want %s", name, got, c.want)
			}
			s.say("QUIT", "221 ")
		})
	}
}

// TestLeavingSenderFinishesMessage: however many parts the message has, it is delivered first.
func TestLeavingSenderFinishesMessage(t *testing.T) {
	for start, end := range map[string]string{"DATA\r\n": "\r\n.\r\n", "BDAT 5 LAST\r\n": "\r\n"} {
		synctest.Test(t, func(t *testing.T) {
			s := newPipedSession(t, nil)
			s.say("RCPT TO:<alice>", "250 ")
			s.send("%s", start)
			if start == "DATA\r\n" {
				s.expect("354 ")
			}
			synctest.Wait()
			ending.NewPlan(ending.Reload, ending.Options{Reason: frontend.Drained}).Add(s.conn)
			for _, part := range []string{"a", "b", "c", end} {
				synctest.Wait()
				s.send("%s", part)
			}
			s.expect("250 ")
			s.expect("421 ")
			if got := s.store.delivered("alice", "INBOX"); len(got) != 1 || !strings.HasSuffix(got[0], "abc\r\n") {
				t.Errorf("%q: got %q", start, got)
			}
		})
	}
}

// TestSenderThatDoesNotRead: its connection ends even if it does not take the last reply.
func TestSenderThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newPipedSession(t, nil)
		time.Sleep(s.server.o.Timeout + time.Minute)
		s.end()
	})
}

func TestLongestCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newPipedSession(t, nil)
		s.say("NOOP "+strings.Repeat("x", maxCommandLine-len("NOOP \r\n")), "250 ")
		s.say("QUIT", "221 ")
	})
}

// TestNameOfUnixSocket: a trace must not show an invalid address.
func TestNameOfUnixSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, peer := newPipedSession(t, nil).conn.Label(); peer != "a Unix socket" {
			t.Errorf("got %q", peer)
		}
	})
}
