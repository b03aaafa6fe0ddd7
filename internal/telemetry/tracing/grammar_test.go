package tracing_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
)

// A fakeConn is a traced connection that a test speaks for.
type fakeConn struct {
	hub  *tracing.Hub
	id   tracing.Identity
	slot tracing.Slot
}

func (c *fakeConn) Identity() tracing.Identity    { return c.id }
func (c *fakeConn) Label() (session, peer string) { return "", "peer" }
func (c *fakeConn) tap() *tracing.Tap             { return c.slot.Tap(c.hub, c) }

func (c *fakeConn) logIn(user string) { c.id.LoggedIn, c.id.User = true, user }

func newClient(hub *tracing.Hub, p tracing.Protocol) *fakeConn {
	return &fakeConn{hub: hub, id: tracing.Identity{Protocol: p, Address: netip.MustParseAddr("192.0.2.1")}}
}

func everybody(content bool) tracing.Spec {
	return tracing.Spec{Network: netip.MustParsePrefix("192.0.2.0/24"), Content: content}
}

// converse plays a conversation on a new connection, and returns its trace. Each line of the
// conversation begins with a mark: ">" for a command, "+" for further bytes from the client, "<" for
// a response. The line "login" logs the client in. If the conversation begins with "server", it
// is one between Starling and a server.
func converse(t testing.TB, p tracing.Protocol, content bool, conversation string) string {
	hub := tracingtest.NewHub()
	trace := tracingtest.Start(t, hub, everybody(content))
	c := newClient(hub, p)
	conversation, toServer := strings.CutPrefix(strings.TrimSpace(conversation), "server\n")
	if toServer {
		c = &fakeConn{hub: hub, id: tracing.Identity{Protocol: p, ToServer: true, LoggedIn: true, For: c.tap()}}
	}
	c.tap().Resume(tracing.Command, tracing.Response)
	for line := range strings.SplitSeq(conversation, "\n") {
		mark, text, _ := strings.Cut(strings.TrimLeft(line, "\t"), " ")
		if mark == ">" && p == tracing.IMAP {
			c.tap().BeginCommand()
		}
		switch mark {
		case "login":
			c.logIn("alice")
		case "<":
			c.tap().Responses([]byte(text + "\r\n"))
		default:
			c.tap().Commands([]byte(text + "\r\n"))
		}
	}
	var shown []string
	for line := range strings.Lines(trace.Stop()) {
		_, line, _ = strings.Cut(line, " ")
		if !strings.HasPrefix(line, "*") {
			shown = append(shown, line)
		}
	}
	return strings.Join(shown, "")
}

const notCommand = "[not a known command, hidden]"

// TestGrammars compares whole traces. They are made with content, unless the name says otherwise.
func TestGrammars(t *testing.T) {
	const quotedParts = `< * 1 FETCH (ENVELOPE ("a PREVIEW " "b") PREVIEW "a \" b" BODY[1]<0> "hi" BODY[2] "")`
	long := strings.Repeat("x", 5000)
	for _, c := range []struct {
		name               string
		protocol           tracing.Protocol
		conversation, want string
	}{
		{"LOGIN", tracing.IMAP,
			"> a login alice secret\n< a NO wrong", "> a login [hidden]\n< a NO wrong"},
		{"LOGIN with literals", tracing.IMAP,
			"> a LOGIN {5}\n< + Ready\n+ alice {6+}\n+ secret", "> a LOGIN [hidden]\n< + Ready\n> [hidden]\n> [hidden]"},
		{"a refused literal that looks like a command", tracing.IMAP,
			"> a LOGIN alice {11}\n< a BAD no\n> secret NOOP\n< secret OK done\n> b NOOP",
			"> a LOGIN [hidden]\n< a BAD no\n> [hidden]\n< [hidden] OK done\n> b NOOP"},
		{"a large refused literal", tracing.IMAP,
			"> a LOGIN alice {99999}\n> b ID " + long + "\n> c NOOP", "> a LOGIN [hidden]\n> [hidden]\n> c NOOP"},
		{"AUTHENTICATE", tracing.IMAP,
			"> a AUTHENTICATE PLAIN\n< + c2FsdA==\n+ b NOOP\n< a OK in\n> b AUTHENTICATE XOAUTH2 secret\n> c AUTHENTICATE secret",
			"> a AUTHENTICATE PLAIN\n< + [hidden]\n> [hidden]\n< a OK in\n> b AUTHENTICATE XOAUTH2 [hidden]\n> c AUTHENTICATE [hidden]"},
		{"IDLE", tracing.IMAP, "login\n> a IDLE\n< + idling\n> done\n< a OK", "> a IDLE\n< + idling\n> done\n< a OK"},
		{"no tag", tracing.IMAP,
			"login\n> LOGIN noop secret\n< LOGIN BAD secret", "> " + notCommand + "\n< [hidden] BAD [hidden]"},
		{"before the login", tracing.IMAP,
			"> my secret\n< my BAD unknown\n> a CAPABILITY b LOGIN alice secret\n> c ID (\"name\" \"mutt\")\n> d ID NIL secret",
			"> " + notCommand + "\n< [hidden] BAD unknown\n> a CAPABILITY [hidden]\n> c ID (\"name\" \"mutt\")\n> d ID [hidden]"},
		{"unknown commands after the login", tracing.IMAP,
			"login\n> a LOGN alice secret\n< a BAD unknown\n> b LOGIN alice\n> my secret",
			"> a LOGN [hidden]\n< a BAD unknown\n> b LOGIN [hidden]\n> " + notCommand},
		{"CR alone", tracing.IMAP,
			"login\n> a SELECT x\rb LOGIN alice {6+}\n+ secret", `> a SELECT x\x0d [hidden]` + "\n> [hidden]"},
		{"literals without content", tracing.IMAP,
			"login\n> a APPEND x {5+}\n+ hello\n< * 1 FETCH (BODY[] {5}\n< hello)\n< * OK text {5}\n< a OK",
			"> a APPEND x {5+}\n> [5 bytes]\n< * 1 FETCH (BODY[] {5}\n< [5 bytes])\n< * OK text {5}\n< a OK"},
		{"quoted strings without content", tracing.IMAP,
			"login\n" + quotedParts, `< * 1 FETCH (ENVELOPE ("a PREVIEW " "b") PREVIEW [6 bytes] BODY[1]<0> [2 bytes] BODY[2] "")`},
		{"quoted strings", tracing.IMAP, "login\n" + quotedParts, quotedParts},
		{"literals", tracing.IMAP,
			"login\n< * 1 FETCH (BODY[] {6}\n< a\n< \x1b\u202e)\n< * 2 FETCH (BODY[] {0}\n< )",
			"< * 1 FETCH (BODY[] {6}\n< a\n" + `< \x1b\xe2\x80` + "\n" + `< [6 bytes]\xae)` + "\n< * 2 FETCH (BODY[] {0}\n< [0 bytes])"},
		{"a refused APPEND", tracing.IMAP,
			"login\n> a APPEND x {50}\n< a NO full\n> b LOGIN alice secret", "> a APPEND x {50}\n< a NO full\n> b LOGIN [hidden]"},
		{"URLs", tracing.IMAP,
			"login\n> a URLFETCH secret\n< * URLFETCH secret {6}\n< secret\n< * NO secret\n> b APPEND x CATENATE (URL {6+}\n+ secret)\n< b NO [BADURL secret] secret\n> c SEARCH TEXT x;urlauth=secret",
			"> a URLFETCH [hidden]\n< * URLFETCH [hidden]\n< [hidden]\n< * NO [hidden]\n> b APPEND x CATENATE [hidden]\n> [hidden]\n< b NO [BADURL] [hidden]\n> c SEARCH TEXT x;urlauth= [hidden]"},
		{"CATENATE beyond the shown part", tracing.IMAP,
			"login\n> a APPEND " + long + " CATENATE (URL {6+}\n+ secret", "> a APPEND " + long[:4087] + "[932 more bytes]\n> [hidden]"},
		{"device tokens", tracing.IMAP,
			"login\n> a XAPPLEPUSHSERVICE aps-device-token secret\n> b SETMETADATA INBOX (/private/devicetoken secret)\n< * METADATA INBOX (/private/devicetoken secret)",
			"> a XAPPLEPUSHSERVICE [hidden]\n> b SETMETADATA [hidden]\n< * METADATA [hidden]"},
		{"with a server", tracing.IMAP,
			"server\n> 1 LOGIN alice*master secret\n< 1 BAD secret?\n> 2 AUTHENTICATE PLAIN\n< +\n+ x NOOP\n< 2 NO use an app password\n> 3 SELECT x\n+ 4 NOOP\n+ 5 SECRET\n< 5 BAD SECRET",
			"> 1 LOGIN [hidden]\n< 1 BAD [hidden]\n> 2 AUTHENTICATE PLAIN\n< +\n> [hidden]\n< 2 NO use an app password\n> 3 SELECT x\n> 4 NOOP\n> " + notCommand + "\n< 5 BAD [hidden]"},

		{"POP3 logins", tracing.POP3,
			"> USER alice\n> PASS secret\n> APOP alice secret\n> AUTH LOGIN\n< + secret\n> NOOP\n< -ERR wrong\n> secret",
			"> USER [hidden]\n> PASS [hidden]\n> APOP [hidden]\n> AUTH LOGIN\n< + [hidden]\n> [hidden]\n< -ERR wrong\n> " + notCommand},
		{"POP3 without content", tracing.POP3,
			"login\n> LIST\n> RETR 1\n< +OK\n< 1 20\n< .\n< +OK\n< To: x\n< +OK private\n< .\n> RETR 2\n< -ERR none\n> CAPA\n< +OK\n< TOP\n< .",
			"> LIST\n> RETR 1\n< +OK\n< 1 20\n< .\n< +OK\n< [20 bytes]\n> RETR 2\n< -ERR none\n> CAPA\n< +OK\n< TOP\n< ."},
		{"POP3 quotes a command", tracing.POP3,
			"login\n> secret\n< -ERR Unknown command: SECRET", "> " + notCommand + "\n< -ERR [hidden]"},

		{"ManageSieve logins", tracing.ManageSieve,
			"< \"SASL\" \"PLAIN\"\n> AUTHENTICATE \"PLAIN\" {6+}\n+ secret\n< \"secret\"\n> NOOP\n< OK (SASL \"secret\")",
			"< \"SASL\" \"PLAIN\"\n> AUTHENTICATE \"PLAIN\" [hidden]\n> [hidden]\n< [hidden]\n> [hidden]\n< OK (SASL [hidden]"},
		{"ManageSieve without content", tracing.ManageSieve,
			"login\n> PUTSCRIPT \"a\" {5+}\n+ keep;\n< NO \"line 1\"\n< \"a\" ACTIVE\n> PUTSCRIPT \"a\" \"keep;\"",
			"> PUTSCRIPT \"a\" {5+}\n> [5 bytes]\n< NO \"line 1\"\n< \"a\" ACTIVE\n> PUTSCRIPT [hidden]"},

		{"errors of a script without content", tracing.ManageSieve,
			"login\n< NO {8}\n< line 1\n< \n< {7}\n< keep;\n< ", "< NO {8}\n< line 1\n< [8 bytes]\n< {7}\n< [7 bytes]"},

		{"SMTP logins", tracing.Submission,
			"> AUTH PLAIN secret\n< 535 5.7.8 wrong\n> AUTH LOGIN\n< 334 secret\n> QUIT\n< 500 5.5.1 secret\n> BDAT 8\n+ secret",
			"> AUTH PLAIN [hidden]\n< 535 5.7.8 wrong\n> AUTH LOGIN\n< 334 [hidden]\n> [hidden]\n< 500 5.5.1 [hidden]\n> BDAT 8\n> [hidden]"},
		{"BURL", tracing.Submission,
			"login\n> BURL secret LAST\n< 554 5.6.6 secret", "> BURL [hidden]\n< 554 5.6.6 [hidden]"},
		{"a message that has not waited", tracing.Submission,
			"login\n> DATA\n> .\n< 354 go\n> AUTH PLAIN secret",
			"> DATA\n> " + notCommand + "\n< 354 go\n> [hidden up to the next command: the trace has missed the start]"},
		{"LMTP", tracing.LMTP,
			"> RCPT TO:<a@b>\n> DATA\n< 354 go\n> QUIT\n> .\n> BDAT 4 LAST\n> hi\n> QUIT",
			"> RCPT TO:<a@b>\n> DATA\n< 354 go\n> QUIT\n> [6 bytes]\n> BDAT 4 LAST\n> hi\n> [4 bytes]\n> QUIT"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := converse(t, c.protocol, !strings.HasSuffix(c.name, "without content"), c.conversation)
			if got != c.want+"\n" {
				t.Errorf("got\n%swant\n%s", got, c.want)
			}
		})
	}
}
