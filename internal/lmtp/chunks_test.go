package lmtp

import (
	"context"
	"io"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestChunks(t *testing.T) {
	s := newTestServer(t, nil)
	d := s.talk(t)
	d.begin("alice@example.org")
	long := strings.Repeat("x", maxCommandLine*3) + "\r\n"
	d.send("BDAT 10\r\nSubject: aBDAT %d\r\n%s", len(long)+4, "\r\n\r\n"+long)
	d.expect("250 ")
	d.expect("250 ")
	d.send("BDAT 3 LAST\r\nb\r\nNOOP\r\n")
	d.expect("250 2.0.0 <alice@example.org> ")
	d.expect("250 2.0.0 ")
	if mail := s.store.delivered("alice", "INBOX"); len(mail) != 1 || !strings.HasSuffix(mail[0], "\r\nSubject: a\r\n\r\n"+long+"b\r\n") {
		t.Errorf("%d messages were delivered", len(mail))
	}
	// The client aborts two messages: the first by RSET, the second by closing the connection.
	// Neither message may be delivered.
	d.begin("alice@example.org")
	d.send("BDAT 3\r\nx\r\n")
	d.expect("250 ")
	d.send("RSET\r\n")
	d.end()
	d = s.talk(t)
	d.begin("alice@example.org")
	d.send("BDAT 30\r\nx\r\n")
	d.Close()
	s.stopped(t)
	if n := len(s.store.delivered("alice", "INBOX")); n != 1 {
		t.Errorf("%d messages were delivered", n)
	}
}

// TestIncompleteChunk: the last chunk is shorter than announced. The message must not be delivered,
// and not be refused for good, because the sender would then return it.
func TestIncompleteChunk(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		timeout time.Duration
		then    func(*testServer, *dialogue)
	}{
		"client goes away": {then: func(_ *testServer, d *dialogue) { d.Conn.(*net.UnixConn).CloseWrite() }},
		"client is silent": {timeout: 2 * time.Second, then: func(*testServer, *dialogue) {}},
		"server stops":     {then: func(s *testServer, _ *dialogue) { s.stop() }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestServer(t, func(o *Options) { o.Timeout, o.Grace = test.timeout, 100*time.Millisecond })
			d := s.talk(t)
			// One write, so that the server has read the last BDAT when it answers the first.
			d.send("LHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<alice@example.org>\r\nBDAT 3\r\nx\r\nBDAT 30 LAST\r\n")
			for range 4 {
				d.expect("250 ")
			}
			test.then(s, d)
			if rest, err := io.ReadAll(d.r); err != nil || !regexp.MustCompile(`^(421 .*\n)?$`).Match(rest) {
				t.Errorf("last replies: %q, %v", rest, err)
			}
			s.stopped(t)
			if mail := s.store.delivered("alice", "INBOX"); len(mail) != 0 {
				t.Errorf("delivered: %q", mail)
			}
		})
	}
}

// TestAbortedChunksEndRoutes: each route of an aborted message ends once, before Serve returns.
func TestAbortedChunksEndRoutes(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	far := serveOn(t, ln, nil)
	var done atomic.Int64
	s := newTestServer(t, func(o *Options) {
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(context.Context, string) (*Route, error) {
			return &Route{Address: ln.Addr().String(), Done: func() { done.Add(1) }}, nil
		}
	})
	const rounds = 100
	for n := range rounds {
		d := s.talk(t)
		d.begin("alice@example.org")
		d.send("BDAT 3\r\nx\r\n")
		d.expect("250 ")
		if n%2 == 0 {
			d.send("RSET\r\n")
			d.end()
		}
		d.Close()
	}
	s.stopped(t)
	if mail := far.store.delivered("alice", "INBOX"); done.Load() != rounds || len(mail) != 0 {
		t.Errorf("%d of %d routes are done, %d messages were delivered", done.Load(), rounds, len(mail))
	}
}
