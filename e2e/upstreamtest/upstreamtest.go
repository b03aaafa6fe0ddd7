// Package upstreamtest starts IMAP servers for tests of internal/proxy/upstream. Each listens on
// loopback, has the user "ada" with the password "secret", and ends with the test.
package upstreamtest

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/mailbox"
)

const (
	user     = "ada"
	password = "secret"
)

// Starling starts Starling in this process and returns its address, for plain connections and
// STARTTLS.
func Starling(t testing.TB) (addr string) {
	t.Helper()
	return StarlingFor(t, user)
}

// StarlingFor is like Starling, with these users instead of the test user.
func StarlingFor(t testing.TB, users ...string) (addr string) {
	t.Helper()
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	store := memory.New(memory.Options{}).Open(memory.Node{Publish: bus.Publish})
	for _, name := range users {
		if _, err := store.AddUser(t.Context(), mailbox.User{Name: name}, nil); err != nil {
			t.Fatal(err)
		}
	}
	certFile, keyFile, err := testhost.SelfSigned(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	verify := func(ctx context.Context, _ netip.Addr, c auth.Credentials) (auth.Login, error) {
		if c.Password != password {
			return auth.Login{}, &mailbox.Error{Kind: mailbox.NoPerm, Op: "login"}
		}
		return fakes.LoginOf(store.User(ctx, c.User))
	}
	Serve(t, ln, Server{
		Store:  store,
		Bus:    bus,
		Verify: verify,
		SASL:   auth.Mechanisms(),
		TLS:    &tls.Config{Certificates: []tls.Certificate{cert}},
	})
	return ln.Addr().String()
}

// Dovecot starts Dovecot with configuration c and the test user. In IDLE it reports changes within
// a second, even if the system has no inotify instance left. Without STARLING_E2E=1 the test is
// skipped.
func Dovecot(t testing.TB, c dovecot.Config) *dovecot.Server {
	t.Helper()
	testhost.NeedReal(t)
	c.Users, c.Password, c.IdleCheck = []string{user}, password, time.Second
	s, err := dovecot.Start(t.Context(), c)
	closeAtEnd(t, s, err)
	if c.Proxy == "" {
		// If two clients create the files of INBOX at the same time, one of them may miss all changes.
		selectInbox(t, s.IMAP)
	}
	return s
}

// selectInbox selects INBOX once.
func selectInbox(t testing.TB, addr string) {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := fmt.Fprintf(c, "a LOGIN %s %s\r\nb SELECT INBOX\r\nc LOGOUT\r\n", user, password); err != nil {
		t.Fatal(err)
	}
	if said, err := io.ReadAll(c); err != nil || !strings.Contains(string(said), "\nb OK") {
		t.Fatalf("%q, %v", said, err)
	}
}

// Courier starts Courier. Without STARLING_E2E=1 the test is skipped.
func Courier(t testing.TB) *courier.Server {
	t.Helper()
	testhost.NeedReal(t)
	s, err := courier.Start(t.Context(), courier.Config{Users: []string{user}, Password: password})
	closeAtEnd(t, s, err)
	// Until a mailbox is selected for writing, Courier reports the current time as its UIDVALIDITY.
	selectInbox(t, s.IMAP)
	return s
}

// Cyrus starts Cyrus. Without STARLING_E2E=1 the test is skipped.
func Cyrus(t testing.TB) *cyrus.Server {
	t.Helper()
	testhost.NeedReal(t)
	s, err := cyrus.Start(t.Context(), cyrus.Config{Users: []string{user}, Password: password})
	closeAtEnd(t, s, err)
	return s
}

// closeAtEnd closes a server at the end of the test, if it was started without an error.
func closeAtEnd(t testing.TB, s io.Closer, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}
