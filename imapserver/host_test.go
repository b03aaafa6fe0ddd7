package imapserver_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// testTimeout is how long a test waits for an expected event. It is long, because the machine may be
// busy.
const testTimeout = time.Minute

// A host is a server on real loopback sockets. Its user is alice, whose password is "secret".
type host struct {
	t      testing.TB
	server *imapserver.Server
	store  mailstore.Store
	user   mailbox.User
	log    *testLog
	served sync.WaitGroup
	closed bool

	options imapserver.Options // of server
}

// newHost starts a server without listeners.
func newHost(t testing.TB, settings imapserver.Settings) *host {
	t.Helper()
	return newHostOver(t, settings, func(s mailstore.Store) tracker.Source { return s })
}

// newHostOver is like newHost, but the trackers read the store through the result of the function
// wrap.
func newHostOver(t testing.TB, settings imapserver.Settings, wrap func(mailstore.Store) tracker.Source) *host {
	t.Helper()
	h := &host{t: t, log: &testLog{}}
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	store, err := emptystore.Open(t, sqlite.Options{Publish: bus.Publish, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	h.store = store
	trackers := tracker.New(tracker.Options{Store: wrap(store), Bus: bus, Log: zerolog.Nop()})
	if h.user, err = store.AddUser(t.Context(), mailbox.User{Name: "alice"}, nil); err != nil {
		t.Fatal(err)
	}
	h.options = imapserver.Options{
		Store: store, Trackers: trackers, Auth: fakeAuth{store: store}, Settings: settings, Log: zerolog.New(h.log),
		TLS: &tls.Config{Certificates: []tls.Certificate{selfSigned(t)}},
	}
	if h.server, err = imapserver.New(h.options); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		h.shutdown()
		trackers.Close()
		bus.Close(context.Background())
		if err := store.Close(); err != nil {
			t.Error("store:", err)
		}
		h.noPanic(t)
	})
	return h
}

// shutdown stops the server, unless it has stopped already.
func (h *host) shutdown() {
	if h.closed {
		return
	}
	h.closed = true
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := h.server.Shutdown(ctx); err != nil {
		h.t.Error("shutdown:", err)
	}
	h.served.Wait()
}

// noPanic fails the test if the server has recovered from a panic.
func (h *host) noPanic(t testing.TB) {
	t.Helper()
	if s := h.log.String(); strings.Contains(s, `"panic"`) {
		t.Error("the server has recovered from a panic:", s)
	}
}

// listen serves a new loopback address and returns it.
func (h *host) listen(o imapserver.ListenerOptions) string {
	h.t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		h.t.Fatal(err)
	}
	h.serve(ln, o)
	return ln.Addr().String()
}

// serve serves the clients of ln, and allows logins without TLS.
func (h *host) serve(ln net.Listener, o imapserver.ListenerOptions) {
	o.PlaintextAuth = imapserver.PlaintextAlways
	h.served.Go(func() {
		if err := h.server.Serve(context.Background(), ln, o); err != nil {
			h.t.Error("serve:", err)
		}
	})
}

// deliver adds n messages of about size octets to alice's INBOX, directly in the store.
func (h *host) deliver(n, size int) {
	h.t.Helper()
	line := strings.Repeat("x", 70) + "\r\n"
	for i := range n {
		h.deliverText(fmt.Sprintf("Subject: message %d\r\n\r\n%s", i, strings.Repeat(line, size/len(line)+1)))
	}
}

// deliverText adds a message to alice's INBOX, directly in the store.
func (h *host) deliverText(text string) {
	h.t.Helper()
	info, err := h.store.Lookup(h.t.Context(), h.user.Account, "INBOX")
	if err != nil {
		h.t.Fatal(err)
	}
	draft, err := h.store.Receive(h.t.Context(), strings.NewReader(text), 1<<30)
	if err != nil {
		h.t.Fatal(err)
	}
	defer draft.Discard()
	if _, err := h.store.Append(h.t.Context(), info.ID, []mailstore.Incoming{{Draft: draft}}); err != nil {
		h.t.Fatal(err)
	}
}

// A testLog collects the server's log.
type testLog struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *testLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// take returns the log lines since the last call of take.
func (l *testLog) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.b.Reset()
	return strings.FieldsFunc(l.b.String(), func(r rune) bool { return r == '\n' })
}

func (l *testLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// A client is the client's end of a connection.
type client struct {
	t testing.TB
	*rawclient.IMAP
}

func newClient(t testing.TB, c net.Conn) *client {
	return &client{t: t, IMAP: rawclient.NewIMAP(c)}
}

// dial connects and neither sends nor reads anything.
func (h *host) dial(addr string) *client {
	h.t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { c.Close() })
	return newClient(h.t, c)
}

// greeted connects and reads the greeting.
func (h *host) greeted(addr string) *client {
	h.t.Helper()
	c := h.dial(addr)
	c.expect("* OK [CAPABILITY ")
	return c
}

// login connects and logs in as alice.
func (h *host) login(addr string) *client {
	h.t.Helper()
	c := h.greeted(addr)
	c.ok("LOGIN alice secret")
	return c
}

func (c *client) send(s string) {
	c.t.Helper()
	c.SetWriteDeadline(time.Now().Add(testTimeout))
	if _, err := c.Write([]byte(s)); err != nil {
		c.t.Fatalf("send: %v", err)
	}
}

// read returns the next line without CRLF, or the error that ended the connection.
func (c *client) read() (string, error) {
	c.SetReadDeadline(time.Now().Add(testTimeout))
	return c.ReadLine()
}

func (c *client) line() string {
	c.t.Helper()
	s, err := c.read()
	if err != nil {
		c.t.Fatalf("read %q: %v", s, err)
	}
	return s
}

// expect reads a line with this prefix.
func (c *client) expect(prefix string) string {
	c.t.Helper()
	c.KeepAlives = prefix == "* OK Still here"
	s := c.line()
	c.KeepAlives = false
	if !strings.HasPrefix(s, prefix) {
		c.t.Fatalf("got %q, want %q", s, prefix)
	}
	return s
}

// do sends a command. It returns the untagged responses, and the tagged response without its tag.
func (c *client) do(command string) (untagged []string, tagged string) {
	c.t.Helper()
	tag := c.NextTag("t")
	c.send(tag + " " + command + "\r\n")
	return c.answer(tag)
}

// answer reads up to and including the tagged response.
func (c *client) answer(tag string) (untagged []string, tagged string) {
	c.t.Helper()
	for {
		s := c.line()
		if rest, ok := strings.CutPrefix(s, tag+" "); ok {
			return untagged, rest
		}
		untagged = append(untagged, s)
	}
}

func (c *client) ok(command string) []string {
	c.t.Helper()
	untagged, tagged := c.do(command)
	if !strings.HasPrefix(tagged, "OK ") {
		c.t.Fatalf("%s: %s", command, tagged)
	}
	return untagged
}

// idle begins IDLE in INBOX.
func (c *client) idle() {
	c.t.Helper()
	c.ok("SELECT INBOX")
	c.send("i IDLE\r\n")
	c.expect("+ ")
}

// done ends IDLE.
func (c *client) done() {
	c.t.Helper()
	c.send("DONE\r\n")
	if _, tagged := c.answer("i"); !strings.HasPrefix(tagged, "OK ") {
		c.t.Fatalf("DONE: %s", tagged)
	}
}

// gone reads until the server closes the connection, and returns the lines.
func (c *client) gone() []string {
	c.t.Helper()
	var lines []string
	for {
		s, err := c.read()
		if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
			c.t.Fatalf("the connection is still open after %q", lines)
		}
		if s != "" {
			lines = append(lines, s)
		}
		if err != nil {
			return lines
		}
	}
}

// selfSigned makes a certificate for the loopback address.
func selfSigned(t testing.TB) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "localhost"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}
