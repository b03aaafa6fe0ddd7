package saslsocket

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/mailbox"
)

// secret is the right password of all users. No log may have it.
const secret = "Tr0ub4dor"

// errStore stands for a store that does not answer.
var errStore = &mailbox.Error{Kind: mailbox.Unavailable, Op: "find user", Err: errors.New("connection refused")}

// A fakeAuth returns a fixed error for some users. All other users log in with the password secret.
type fakeAuth struct {
	fakes.PlainLogins

	errs  map[string]error
	block chan struct{} // the user slow waits until it is closed

	mu      sync.Mutex
	remotes []netip.Addr
}

func (*fakeAuth) Mechanisms() []string { return auth.Mechanisms() }

func (f *fakeAuth) Authenticate(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error) {
	f.mu.Lock()
	f.remotes = append(f.remotes, remote)
	f.mu.Unlock()
	if c.User == "slow" {
		select {
		case <-f.block:
		case <-ctx.Done():
			return auth.Login{}, errStore
		}
	}
	if err := f.errs[c.User]; err != nil {
		return auth.Login{}, err
	}
	if c.Password != secret {
		return auth.Login{}, auth.ErrCredentials
	}
	return auth.Login{Name: c.User + "@example.org"}, nil
}

// A testServer listens on a Unix socket.
type testServer struct {
	*fakeAuth
	path string
	stop context.CancelFunc
	done chan struct{} // closed when Serve has returned
	log  syncBuffer
}

type syncBuffer struct {
	mu sync.Mutex
	bytes.Buffer
	first chan struct{} // closed after the first line
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.Len() == 0 {
		defer close(b.first)
	}
	return b.Buffer.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.String()
}

// start starts a server. At the end of the test it checks that the log has no password.
func start(t *testing.T, change func(*Options)) *testServer {
	t.Helper()
	s := &testServer{path: filepath.Join(t.TempDir(), "auth"), done: make(chan struct{}), fakeAuth: &fakeAuth{block: make(chan struct{}), errs: map[string]error{
		"store":    errStore,
		"disabled": auth.ErrDisabled,
		"expired":  auth.ErrExpired,
		"guessed":  auth.ErrThrottled,
		"other":    &mailbox.Error{Kind: mailbox.NoPerm, Op: "login"},
	}}}
	s.log.first = make(chan struct{})
	o := Options{Auth: s.fakeAuth, MaxConnections: 10, MaxLogins: 3, Timeout: time.Minute, Log: zerolog.New(&s.log)}
	if change != nil {
		change(&o)
	}
	ln, err := net.Listen("unix", s.path)
	if err != nil {
		t.Fatal(err)
	}
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	go func() {
		defer close(s.done)
		if err := New(o).Serve(ctx, ln); err != nil {
			t.Errorf("Serve: %v", err)
		}
	}()
	t.Cleanup(func() {
		s.stop()
		<-s.done
		if log := s.log.String(); strings.Contains(log, secret) || strings.Contains(log, plain("", "ada")) {
			t.Errorf("the log has a password:\n%s", log)
		}
	})
	return s
}

// A client is the test's connection to the server. It acts as a mail server does.
type client struct {
	t  *testing.T
	nc net.Conn
	r  *bufio.Reader
}

// dial connects, and reads nothing.
func (s *testServer) dial(t *testing.T) *client {
	t.Helper()
	nc, err := net.Dial("unix", s.path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(time.Minute)) // a server that hangs fails the test
	return &client{t, nc, bufio.NewReader(nc)}
}

// hello connects and completes the handshake.
func (s *testServer) hello(t *testing.T) *client {
	t.Helper()
	c := s.dial(t)
	c.send("VERSION", "1", "1")
	c.send("CPID", "4711")
	for c.line() != "DONE" {
	}
	return c
}

func (c *client) send(fields ...string) {
	c.t.Helper()
	if _, err := io.WriteString(c.nc, strings.Join(fields, "\t")+"\n"); err != nil {
		c.t.Fatal(err)
	}
}

func (c *client) line() string {
	c.t.Helper()
	line, err := c.r.ReadString('\n')
	if err != nil {
		c.t.Fatalf("after %q: %v", line, err)
	}
	return strings.TrimSuffix(line, "\n")
}

func (c *client) want(fields ...string) {
	c.t.Helper()
	if got, want := c.line(), strings.Join(fields, "\t"); got != want {
		c.t.Fatalf("got  %q\nwant %q", got, want)
	}
}

// wantEnd checks that the server closes the connection without another line.
func (c *client) wantEnd() {
	c.t.Helper()
	if line, err := c.r.ReadString('\n'); line != "" || err == nil || errors.Is(err, context.DeadlineExceeded) {
		c.t.Fatalf("got %q (%v), want the end of the connection", line, err)
	}
}

// plain returns the response of PLAIN with the right password.
func plain(identity, name string) string { return b64(identity + "\x00" + name + "\x00" + secret) }

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
