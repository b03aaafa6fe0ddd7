package imapserver_test

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// newTracedHost is newHost with a server that can be traced.
func newTracedHost(t *testing.T) (*host, *tracing.Hub) {
	h := newHost(t, imapserver.DefaultSettings())
	h.shutdown()
	h.options.Trace = tracingtest.NewHub()
	server, err := imapserver.New(h.options)
	if err != nil {
		t.Fatal(err)
	}
	h.server, h.closed = server, false
	return h, h.options.Trace
}

var (
	traceOfAlice    = tracing.Spec{Names: []string{"alice"}}
	traceOfLoopback = tracing.Spec{Network: netip.MustParsePrefix("127.0.0.0/8"), Content: true}
)

// TestTraceOfOpenConnection: a trace finds a connection that waits in IDLE, under TLS and compression.
func TestTraceOfOpenConnection(t *testing.T) {
	h, hub := newTracedHost(t)
	c := h.loginTLS(h.listen(imapserver.ListenerOptions{ImplicitTLS: true})).compress()
	c.idle()
	trace := tracingtest.Start(t, hub, traceOfAlice)
	h.deliverText("Subject: private\r\n\r\n")
	c.expect("* 1 EXISTS")
	c.done()
	c.ok("FETCH 1 BODY.PEEK[]")
	c.ok("LOGOUT")
	testwait.Until(t, "the trace shows the end", func() bool { return strings.Contains(trace.Text(), "closed") })
	tracingtest.Shows(t, trace.Text(), `client * imap connection from 127.0.0.1, user alice
		client < * 1 EXISTS
		client > DONE
		client < i OK
		client > t2 FETCH 1 BODY.PEEK[]
		client < * 1 FETCH (BODY[] {20}
		client < [20 bytes])
		client < t2 OK
		client * closed: logout`)
	tracingtest.Hides(t, trace.Stop(), "private")
}

func TestTraceStartsWithinLiteral(t *testing.T) {
	h, hub := newTracedHost(t)
	c := h.greeted(h.listen(imapserver.ListenerOptions{}))
	c.send("a LOGIN alice {13}\r\n")
	c.expect("+ ")
	trace := tracingtest.Start(t, hub, traceOfLoopback)
	c.send("password NOOP\r\nb NOOP\r\n")
	c.answer("b")
	tracingtest.Shows(t, trace.Text(), "client > [hidden up to the next command\nclient > b NOOP\nclient < b OK")
	tracingtest.Hides(t, trace.Stop(), "password NOOP")
}

// TestTraceStartsDuringCommand: the answer to a command that was running is shown.
func TestTraceStartsDuringCommand(t *testing.T) {
	h, hub := newTracedHost(t)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.send("a NOOP\r\nb STATUS INBOX")
	c.answer("a")
	trace := tracingtest.Start(t, hub, traceOfAlice)
	c.send(" (MESSAGES)\r\n")
	c.answer("b")
	tracingtest.Shows(t, trace.Stop(), "client < * STATUS\nclient < b OK")
}

func TestTraceOfFailedLogins(t *testing.T) {
	h, hub := newTracedHost(t)
	address := h.listen(imapserver.ListenerOptions{})
	trace := tracingtest.Start(t, hub, traceOfAlice)
	h.greeted(address).do("LOGIN bob guess")
	h.greeted(address).do("LOGIN alice guess")
	h.greeted(address).do("LOGIN alice unquoted guess")
	tracingtest.Shows(t, trace.Text(), `client < * OK [CAPABILITY
		client > t1 LOGIN [hidden]
		client * login attempt as "alice"
		client < t1 NO [AUTHENTICATIONFAILED]
		client > t1 LOGIN [hidden]
		client < t1 BAD`)
	tracingtest.Hides(t, trace.Stop(), "bob", "guess")
}

func TestTraceOfClientThatDoesNotRead(t *testing.T) {
	h, hub := newTracedHost(t)
	h.deliver(1, 1<<20)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	trace := tracingtest.Start(t, hub, traceOfAlice)
	c.send(strings.Repeat("a FETCH 1 BODY.PEEK[]\r\n", 100)) // more than the sockets' buffers hold
	testwait.Until(t, "the trace names the cause", func() bool { return strings.Contains(trace.Text(), "the client does not read") })
	c.Close()
	trace.Stop()
}

// TestNoSecretInTrace sends pipelined, partly malformed commands to the real parser, in any pieces,
// without waiting for "+". The trace starts before any of the pieces.
func TestNoSecretInTrace(t *testing.T) {
	const marker = "zqzq"
	// $ is a secret in a line, # one in a literal, and % one in a synchronising literal.
	commands := []string{
		"a LOGIN alice secret", "a NOOP", "a SELECT INBOX", "a UNAUTHENTICATE", "a IDLE", "DONE",
		"a APPEND Missing {900}", "a APPEND Missing {2+}\r\nhi",
		"a LOGIN alice $", `a LOGIN "alice" "$"`, `a LOGIN alice "$`, "a LOGIN alice #", "a LOGIN {5+}\r\nalice %",
		"LOGIN alice $", " a LOGIN alice #", "a LOGN alice %", "a LOGIN\talice\t$", "a NOOP\rb LOGIN alice $",
		"a AUTHENTICATE PLAIN $", "a AUTHENTICATE PLAIN\r\n" + marker + "AAAA", "a AUTHENTICATE OTHER\r\n" + marker,
		`a URLFETCH "imap://alice@host/INBOX/;uid=1;urlauth=anonymous:internal:$"`, "a URLFETCH #",
		`a APPEND INBOX CATENATE (URL "$")`, "a APPEND INBOX CATENATE (URL #)",
		"a XAPPLEPUSHSERVICE aps-device-token $", "a SETMETADATA INBOX (/private/devicetoken #)",
	}
	h, hub := newTracedHost(t)
	address := h.listen(imapserver.ListenerOptions{})
	rapid.Check(t, func(t *rapid.T) {
		secret := marker + rapid.SampledFrom([]string{"", " ", `"`, `\`, " NOOP ", "\x1b", "é"}).Draw(t, "inside") + marker
		fill := strings.NewReplacer("$", secret, "#", fmt.Sprintf("{%d+}\r\n%s", len(secret), secret), "%", fmt.Sprintf("{%d}\r\n%s", len(secret), secret))
		input := fill.Replace(strings.Join(rapid.SliceOfN(rapid.SampledFrom(commands), 1, 8).Draw(t, "commands"), "\r\n") + "\r\n")
		if rapid.Bool().Draw(t, "logged in") {
			input = commands[0] + "\r\n" + input
		}
		missed := rapid.IntRange(0, min(len(input), 30)).Draw(t, "missed")

		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		io.WriteString(c, input[:missed])
		trace := tracingtest.Start(t, hub, traceOfLoopback)
		defer hub.Close()
		for rest := input[missed:]; rest != ""; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "piece")
			io.WriteString(c, rest[:n]) // the server may have ended the connection
			rest = rest[n:]
		}
		c.(*net.TCPConn).CloseWrite()
		io.Copy(io.Discard, c)
		tracingtest.Hides(t, trace.Stop(), marker)
	})
}
