package lmtp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
	"github.com/starling-mail/starling/mailbox"
)

// TestNoSuccessAfterBrokenReply: the sender would drop a mail that the backend may not have.
func TestNoSuccessAfterBrokenReply(t *testing.T) {
	far := script(t, nil, map[string]string{".": "421 going down\n250 late"})
	s := forwardingTo(t, Route{Address: far.address})
	got := send(t, s.client(t), "", testMail, "alice@example.org", "carol@example.org")
	if got["alice@example.org"] != "451 4.3.0" || got["carol@example.org"] != "451 4.3.0" {
		t.Errorf("got %v", got)
	}
}

// TestRecipientsAfterBrokenConnection: none is accepted, not even one that the backend has accepted before.
func TestRecipientsAfterBrokenConnection(t *testing.T) {
	far := script(t, nil, nil)
	var broken atomic.Bool
	dial := func(ctx context.Context) (net.Conn, string, error) {
		nc, err := new(net.Dialer).DialContext(ctx, "tcp", far.address)
		return failingWriter{nc, &broken}, "", err
	}
	d := forwardingTo(t, Route{Address: "backend", Dial: dial}).talk(t)
	d.begin("alice@example.org")
	broken.Store(true)
	d.say("RCPT TO:<carol@example.org>", "451 ")
	broken.Store(false)
	d.say("RCPT TO:<dave@example.org>", "451 ")
	d.say("RCPT TO:<alice@example.org>", "451 ")
}

// A failingWriter is a connection whose writes fail while broken is set.
type failingWriter struct {
	net.Conn
	broken *atomic.Bool
}

func (w failingWriter) Write(p []byte) (int, error) {
	if w.broken.Load() {
		return 0, io.ErrShortWrite
	}
	return w.Conn.Write(p)
}

// TestBackendWithoutRecipientsGetsNoMail: the mail is only for a local user.
func TestBackendWithoutRecipientsGetsNoMail(t *testing.T) {
	far := script(t, nil, map[string]string{"RCPT": "550 5.1.1 No such user"})
	s := forwardingTo(t, Route{Address: far.address})
	got := send(t, s.client(t), "", testMail, "alice@example.org", "bob@example.org")
	if got["bob@example.org"] != "" || strings.Contains(far.received(), "DATA") {
		t.Errorf("got %v, and the backend got %q", got, far.received())
	}
	// A script that runs "imapd deliver" must not try again.
	if err := s.Deliver(t.Context(), "alice", "", strings.NewReader(testMail)); err == nil || mailbox.KindOf(err) == mailbox.Unavailable {
		t.Errorf("got %v, want the backend's refusal", err)
	}
}

func TestTLSNeedsBothSides(t *testing.T) {
	for extension, config := range map[string]*tls.Config{"STARTTLS": nil, "8BITMIME": new(tls.Config)} {
		far := script(t, nil, map[string]string{"LHLO": "250-x\n250 " + extension})
		err := forwardingTo(t, Route{Address: far.address, TLS: config}).Deliver(t.Context(), "alice", "", strings.NewReader(testMail))
		if err != nil || strings.Contains(far.received(), "STARTTLS") {
			t.Errorf("with %s: got %v, and the backend got %q", extension, err, far.received())
		}
	}
}

func TestAddressAtBackend(t *testing.T) {
	for _, c := range []struct{ user, address, want string }{
		{"", "alice", "alice@example.org"},
		{"", "Alice@example.org", "Alice@example.org"},
		{"u17", "alice+Work", "u17+Work"},
		{"u17@far.example", "alice+Work@example.org", "u17+Work@far.example"},
	} {
		far := script(t, nil, nil)
		err := forwardingTo(t, Route{Address: far.address, User: c.user}).Deliver(t.Context(), c.address, "", strings.NewReader(testMail))
		if err != nil || !strings.Contains(far.received(), "RCPT TO:<"+c.want+">") {
			t.Errorf("%+v: got %v, and the backend got %q", c, err, far.received())
		}
	}
}

// TestResultsOfRoutes: a route hears of each answer of its server, but not of this node's own decisions.
func TestResultsOfRoutes(t *testing.T) {
	for name, c := range map[string]struct {
		route   Route
		replies map[string]string
		via     bool // the mail has passed this node before
		want    int
	}{
		"a deferred refusal": {route: Route{DeferRefusal: true}, replies: map[string]string{"RCPT": "550 No"}, want: 1},
		"a routing loop":     {via: true},
		"a lost route":       {replies: map[string]string{"RCPT": "hang"}},
	} {
		far := script(t, nil, c.replies)
		var results atomic.Int64
		lost := make(chan struct{})
		c.route.Address = far.address
		c.route.Lost = lost
		c.route.Result = func(error) { results.Add(1) }
		s := forwardingTo(t, c.route)
		d := s.talk(t)
		hello := "LHLO x"
		if c.via {
			hello += viaWord + s.id + ","
		}
		d.say(hello, "250 ")
		d.say("MAIL FROM:<>", "250 ")
		d.send("RCPT TO:<alice@example.org>\r\n")
		if c.replies["RCPT"] == "hang" {
			<-far.hangs
			close(lost)
		}
		d.expect("451 ")
		if got := results.Load(); got != int64(c.want) {
			t.Errorf("%s: got %d results, want %d", name, got, c.want)
		}
	}
}

// TestLoopIsAnError: unlike a backend's refusal, it is a mistake in the configuration.
func TestLoopIsAnError(t *testing.T) {
	var log strings.Builder
	s := &session{log: zerolog.New(&log)}
	s.refused("alice", sentAs{}, errLoop)
	if !strings.Contains(log.String(), `"level":"error"`) {
		t.Errorf("logged %s", &log)
	}
}

func TestTraceOfUnreachableBackend(t *testing.T) {
	hub := tracingtest.NewHub()
	dial := func(context.Context) (net.Conn, string, error) { return nil, "", errors.New("no route to it") }
	s := newTestServer(t, func(o *Options) {
		o.Trace = hub
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(context.Context, string) (*Route, error) { return &Route{Address: "backend", Dial: dial}, nil }
	})
	trace := tracingtest.Start(t, hub, tracing.Spec{Names: []string{"alice@example.org"}})
	send(t, s.client(t), "", testMail, "alice@example.org")
	tracingtest.Shows(t, trace.Stop(), "server * closed: no route to it")
}

// TestOrderOfRoutes has no default domain. The name without the domain is tried only if the whole one is
// known to have no server: during an outage, it might be another user's.
func TestOrderOfRoutes(t *testing.T) {
	names, err := auth.NewNormalizer(auth.NameOptions{Separators: "+"})
	if err != nil {
		t.Fatal(err)
	}
	find := func(_ context.Context, name string) (mailstore.Recipient, error) {
		if strings.Contains(name, "+") {
			return mailstore.Recipient{}, ErrElsewhere
		}
		return mailstore.Recipient{}, failed("user", mailbox.NonExistent)
	}
	for _, c := range []struct {
		withDomain error
		want       string
	}{
		{nil, "alice <nil>"},
		{failed("route", mailbox.NonExistent), "alice <nil>"},
		{failed("route", mailbox.Unavailable), fmt.Sprint(" ", failed("route", mailbox.Unavailable))},
	} {
		route := func(_ context.Context, name string) (*Route, error) {
			if name == "alice" {
				return new(Route), nil
			}
			return nil, c.withDomain
		}
		s := New(Options{Store: newFakeStore(), Names: names, Find: find, Route: route})
		r, err := s.resolve(t.Context(), "alice+news@example.org")
		if got := r.name + " " + fmt.Sprint(err); got != c.want {
			t.Errorf("after %v: got %q, want %q", c.withDomain, got, c.want)
		}
	}
}
