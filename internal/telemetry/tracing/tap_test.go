package tracing_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
)

func ofUser(name string) tracing.Spec { return tracing.Spec{Names: []string{name}} }

func (c *fakeConn) command(text string) {
	c.tap().BeginCommand()
	c.tap().Commands([]byte(text + "\r\n"))
}

func TestSelection(t *testing.T) {
	here, elsewhere := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("198.51.100.1")
	alice := tracing.Spec{Names: []string{"alice@example.org"}, Account: tracing.Account{Upstream: "a", Name: "alice", MasterSeparator: "*"}}
	aliceHere := alice
	aliceHere.Network = everybody(false).Network
	for name, c := range map[string]struct {
		spec tracing.Spec
		id   tracing.Identity
		want bool
	}{
		"the user":             {alice, tracing.Identity{User: "alice@example.org"}, true},
		"as an administrator":  {alice, tracing.Identity{User: "bob", Agent: "alice@example.org"}, true},
		"a local namesake":     {alice, tracing.Identity{User: "alice"}, false},
		"the account":          {alice, tracing.Identity{ToServer: true, Upstream: "a", User: "Alice*root"}, true},
		"another account":      {alice, tracing.Identity{ToServer: true, Upstream: "a", User: "bob"}, false},
		"another upstream":     {alice, tracing.Identity{ToServer: true, Upstream: "b", User: "alice"}, false},
		"no account":           {everybody(false), tracing.Identity{ToServer: true}, false},
		"user and address":     {aliceHere, tracing.Identity{User: "alice@example.org", Address: here}, true},
		"the user elsewhere":   {aliceHere, tracing.Identity{User: "alice@example.org", Address: elsewhere}, false},
		"somebody else here":   {aliceHere, tracing.Identity{User: "bob", Address: here}, false},
		"IPv4 mapped to IPv6":  {everybody(false), tracing.Identity{Address: netip.MustParseAddr("::ffff:192.0.2.1")}, true},
		"outside of a network": {everybody(false), tracing.Identity{Address: elsewhere}, false},
	} {
		conn := &fakeConn{hub: tracingtest.NewHub(), id: c.id}
		conn.id.Protocol, conn.id.LoggedIn = tracing.IMAP, true
		trace := tracingtest.Start(t, conn.hub, c.spec)
		conn.command("a NOOP")
		if text := trace.Stop(); strings.Contains(text, "a NOOP") != c.want {
			t.Errorf("%s: the trace is %q", name, text)
		}
	}
}

// TestBacklog: the trace of a user shows a connection from its start, once the client has named the user.
func TestBacklog(t *testing.T) {
	hub := tracingtest.NewHub()
	alice, bob := tracingtest.Start(t, hub, ofUser("alice")), tracingtest.Start(t, hub, ofUser("bob"))
	c := newClient(hub, tracing.IMAP)
	c.command("first NOOP")
	for range 1000 {
		c.command("a NOOP")
	}
	c.command("b CAPABILITY")
	if text := alice.Text(); text != "" {
		t.Errorf("a stranger is traced: %s", text)
	}
	c.tap().LoginAttempt("Alice*root", "")
	c.tap().LoginAttempt("carol", "")
	c.logIn("carol")
	c.command("c SELECT Private")
	tracingtest.Shows(t, alice.Text(), "client * imap connection from peer\nclient > b CAPABILITY\nclient * login attempt as \"Alice*root\"")
	tracingtest.Hides(t, alice.Stop(), "first", "carol", "Private")
	if text := bob.Stop(); text != "" || c.slot.Current() != nil {
		t.Errorf("carol is still tapped, or in bob's trace: %s", text)
	}
}

func TestSeparatorOfUpstream(t *testing.T) {
	hub := tracingtest.NewHub()
	trace := tracingtest.Start(t, hub, tracing.Spec{Names: []string{"alice"}, Account: tracing.Account{MasterSeparator: "%"}})
	newClient(hub, tracing.IMAP).tap().LoginAttempt("alice%root", "")
	tracingtest.Shows(t, trace.Stop(), `client * login attempt as "alice%root"`)
}

func TestProxyHeader(t *testing.T) {
	for header, want := range map[string]bool{
		"PROXY TCP4 192.0.2.1 192.0.2.2 1 143": true,
		"\r\n\r\n\x00\r\nQUIT":                 true,
		"PROXY NOOP":                           false,
	} {
		hub := tracingtest.NewHub()
		trace := tracingtest.Start(t, hub, everybody(false))
		newClient(hub, tracing.IMAP).command(header)
		if text := trace.Stop(); strings.Contains(text, "this is a PROXY header") != want {
			t.Errorf("%q is traced as\n%s", header, text)
		}
	}
}

// TestStartDuringLogin: the refusal of a login is shown, but nothing that may repeat a missed command.
func TestStartDuringLogin(t *testing.T) {
	hub := tracingtest.NewHub()
	trace := tracingtest.Start(t, hub, tracing.Spec{Names: []string{"alice"}, Account: tracing.Account{Upstream: "a", Name: "alice"}})
	server := &fakeConn{hub: hub, id: tracing.Identity{Protocol: tracing.IMAP, ToServer: true, Upstream: "a", User: "alice"}}
	server.tap().Resume(tracing.Response)
	server.tap().Responses([]byte("s1 NO wrong password\r\ns1 BAD secret\r\n"))
	client := newClient(hub, tracing.IMAP)
	client.tap().LoginFailed("alice", "")
	client.tap().LoginFailed("again", "")
	client.tap().Resume(tracing.Response)
	client.tap().Responses([]byte("a NO wrong\r\nsecret BAD unknown\r\n"))
	tracingtest.Shows(t, trace.Text(), "server < s1 NO wrong password\nclient * login attempt as \"alice\"\nclient < a NO wrong")
	tracingtest.Hides(t, trace.Stop(), "secret", "again")
}

func TestPasswordInName(t *testing.T) {
	hub := tracingtest.NewHub()
	trace := tracingtest.Start(t, hub, everybody(true))
	newClient(hub, tracing.POP3).tap().LoginAttempt("alice\rPASS secret", "bob secret")
	tracingtest.Shows(t, trace.Stop(), `client * login attempt as "alice" [hidden] for "bob" [hidden]`)
}

func TestContentOnlyOnRequest(t *testing.T) {
	hub := tracingtest.NewHub()
	plain, full := tracingtest.Start(t, hub, everybody(false)), tracingtest.Start(t, hub, everybody(true))
	c := newClient(hub, tracing.IMAP)
	c.logIn("alice")
	c.command("a APPEND x {50+}\r\nprivate")
	c.tap().Closed("gone")
	tracingtest.Shows(t, full.Stop(), "client > private\nclient > [9 bytes, incomplete]\nclient * closed: gone")
	tracingtest.Hides(t, plain.Stop(), "private")
}

func TestMemoryMark(t *testing.T) {
	hub := tracingtest.NewHub()
	trace := tracingtest.Start(t, hub, ofUser("alice"))
	c := newClient(hub, tracing.IMAP)
	c.logIn("alice")
	c.tap().Resume(tracing.Response)
	c.command("a NOOP")
	c.tap().ProxiedResponses([]byte("a OK\r\n"))
	c.command("b NOOP")
	if tracing.AskServer(c.tap().Context(t.Context())) != c.tap() {
		t.Error("the context does not name the client")
	}
	c.tap().ProxiedResponses([]byte("b OK\r\n"))
	c.command("c NOOP")
	c.tap().EndCommand()
	c.tap().ProxiedResponses([]byte("* 1 EXISTS\r\n"))
	tracingtest.Shows(t, trace.Stop(), "client <m a OK\nclient < b OK\nclient < * 1 EXISTS")
}

func TestCausesOfFailures(t *testing.T) {
	hub := tracingtest.NewHub()
	trace := tracingtest.Start(t, hub, ofUser("alice"))
	c := newClient(hub, tracing.IMAP)
	c.logIn("alice")
	c.command("a CREATE x")
	c.tap().Failed(errors.New("disk full"))
	c.command("b URLFETCH secret")
	c.tap().Failed(errors.New("cannot fetch secret"))
	tracingtest.Shows(t, trace.Text(), "client * failed: disk full")
	tracingtest.Hides(t, trace.Stop(), "secret")
}

// untraced returns the calls of one command on a connection that no trace wants.
func untraced(tb testing.TB, hub *tracing.Hub) func() {
	c := newClient(hub, tracing.IMAP)
	c.logIn("bob")
	ctx, command, response := tb.Context(), []byte("a NOOP\r\n"), []byte("a OK\r\n")
	return func() {
		c.tap().BeginCommand()
		c.tap().Commands(command)
		tracing.AskServer(c.slot.Current().Context(ctx))
		c.tap().ProxiedResponses(response)
	}
}

func TestUntracedCommandsDoNotAllocate(t *testing.T) {
	hub := tracingtest.NewHub()
	command := untraced(t, hub)
	if n := testing.AllocsPerRun(100, command); n != 0 {
		t.Errorf("%v allocations without a trace", n)
	}
	defer tracingtest.Start(t, hub, ofUser("alice")).Stop()
	if n := testing.AllocsPerRun(100, command); n != 0 {
		t.Errorf("%v allocations while another user is traced", n)
	}
}

// TestNilTap: callers need not check whether a connection is traced.
func TestNilTap(t *testing.T) {
	tap := newClient(nil, tracing.IMAP).tap()
	tap.Connected()
	tap.LoginAttempt("alice", "")
	tap.MalformedLogin("alice")
	tap.Recipient("alice")
	tap.EndMail()
	tap.Failed(errors.New("disk full"))
	tap.EndCommand()
	tap.Closed("gone")
	if tap != nil || tracing.AskServer(tap.Context(t.Context())) != nil {
		t.Error("a connection without a Hub is traced")
	}
}

func BenchmarkUntracedCommand(b *testing.B) {
	hub := tracingtest.NewHub()
	run := func(b *testing.B) {
		command := untraced(b, hub)
		b.ReportAllocs()
		for b.Loop() {
			command()
		}
	}
	b.Run("no trace", run)
	defer tracingtest.Start(b, hub, ofUser("alice")).Stop()
	b.Run("another user", run)
}
