package node

import (
	"cmp"
	"fmt"
	"net"
	"net/textproto"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// An exchange is a client's command, and the beginning of the last line of its answer.
type exchange struct{ command, answer string }

// A dialect has the lines that the tests need of one protocol.
type dialect struct {
	greeting, goodbye string
	login             []exchange // USER_NAME stands for the user
	noop              exchange
	beforeWrite       []exchange
	write             exchange // the backend holds its answer back

	// The backend's answers by the command's name, and for all others under "". TAG stands for IMAP's tag.
	answers map[string]string
}

// slowWrite is an IMAP command, or the text of a mail. Unknown commands count as writes.
const slowWrite = "XSLOW"

var mailTransaction = []exchange{{"MAIL FROM:<ada@example.org>", "250 "}, {"RCPT TO:<ada@example.org>", "250 "}, {"DATA", "354"}}

var dialects = map[string]dialect{
	config.ProtocolIMAP: {
		greeting: "* OK",
		goodbye:  "* BYE",
		login:    []exchange{{"a LOGIN USER_NAME secret", "a OK"}},
		noop:     exchange{"n NOOP", "n OK"},
		write:    exchange{"w " + slowWrite, "w OK"},
		answers:  map[string]string{"": "TAG OK done", "IDLE": "+ idling", "CAPABILITY": "* CAPABILITY IMAP4rev1\r\nTAG OK done"},
	},
	config.ProtocolPOP3: {
		greeting: "+OK",
		goodbye:  "-ERR",
		login:    []exchange{{"USER USER_NAME", "+OK"}, {"PASS secret", "+OK"}},
		noop:     exchange{"NOOP", "+OK"},
		answers:  map[string]string{"": "+OK", "CAPA": "-ERR"},
	},
	config.ProtocolSubmission: {
		greeting:    "220",
		goodbye:     "421",
		login:       []exchange{{"EHLO client", "250 "}, {"AUTH PLAIN AGFkYQBzZWNyZXQ=", "235"}}, // always ada
		noop:        exchange{"NOOP", "250 "},
		beforeWrite: mailTransaction,
		write:       exchange{"\r\n" + slowWrite + "\r\n.", "250 "},
		answers:     map[string]string{"": "250 ok", "EHLO": "250-backend\r\n250 AUTH PLAIN", "AUTH": "235 ok"},
	},
	config.ProtocolLMTP: {
		greeting:    "220",
		goodbye:     "421",
		login:       []exchange{{"LHLO client", "250 "}},
		noop:        exchange{"NOOP", "250 "},
		beforeWrite: mailTransaction,
		write:       exchange{"\r\n" + slowWrite + "\r\n.", "250 "},
		answers:     map[string]string{"": "250 ok"},
	},
}

// endingKeys have the backend "mail" for ada, and "other" for all other users. A protocol in braces stands
// for the backend's port.
const endingKeys = `
listen = [{ address = "127.0.0.1:0", protocol = "imap" }, { address = "127.0.0.1:0", protocol = "pop3" },
	{ address = "127.0.0.1:0", protocol = "submission" }, { address = "127.0.0.1:0", protocol = "lmtp" }]
store.kind = "none"
server.grace_period = "1h"
[[upstream]]
name = "mail"
users = ["ada@example.org"]
address = "127.0.0.1:{imap}"
mode = "track"
tls = "none"
keep_separator = true
pop3 = ":{pop3}"
submission = ":{submission}"
lmtp = ":{lmtp}"
[[upstream]]
name = "other"
users = ["*"]
address = "127.0.0.1:{imap}"
tls = "none"
keep_separator = true
pop3 = ":{pop3}"
`

// An edit replaces the first occurrence of a text in endingKeys.
type edit struct{ old, new string }

var (
	inRelayMode = edit{`"track"`, `"relay"`}
	inPool      = edit{`address = "127.0.0.1:{imap}"`, `servers = ["127.0.0.1:{imap}"]`}
	withStore   = edit{`store.kind = "none"`, ""}
	otherIMAP   = edit{"{imap}", "1"}
	otherLogin  = edit{`tls = "none"`, "tls = 'none'\nstrip_domain = true"}
)

func withKey(line string) edit { return edit{"[[upstream]]", line + "\n[[upstream]]"} }

// An endingSite is a proxy for each of the dialects. Its backend agrees to everything.
type endingSite struct {
	*testSite
	keys  string
	ports map[string]string // of the backend, by protocol

	writes       atomic.Int32 // that have reached the backend
	finished     chan struct{}
	finishWrites func() // closes finished
}

func runEndingSite(t *testing.T, edits ...edit) *endingSite {
	s := &endingSite{testSite: newTestSite(t), keys: endingKeys, ports: map[string]string{}, finished: make(chan struct{})}
	s.finishWrites = sync.OnceFunc(func() { close(s.finished) })
	for protocol := range dialects {
		address, err := listenAndServe(t, "127.0.0.1:0", func(c net.Conn) { s.serveBackend(protocol, c) })
		s.must(err)
		_, s.ports[protocol], _ = net.SplitHostPort(address)
	}
	s.write("places", "ada:{PLAIN}secret::::::host=127.0.0.1 port="+s.ports[config.ProtocolIMAP]+"\n") // for a lookup
	s.start(s.apply(edits...), Options{})
	t.Cleanup(s.finishWrites)
	return s
}

func (s *endingSite) serveBackend(protocol string, c net.Conn) {
	d := dialects[protocol]
	text := textproto.NewConn(c)
	text.PrintfLine("%s ready", d.greeting)
	for line, err := text.ReadLine(); err == nil; line, err = text.ReadLine() {
		var tag string
		if protocol == config.ProtocolIMAP {
			tag, line, _ = strings.Cut(line, " ")
		}
		name, _, _ := strings.Cut(line, " ")
		if name == "DATA" {
			text.PrintfLine("354 go on")
			mail, _ := text.ReadDotBytes() // the next read reports an error
			line = string(mail)
		}
		if strings.Contains(line, slowWrite) {
			s.writes.Add(1)
			<-s.finished
		}
		answer := cmp.Or(d.answers[name], d.answers[""])
		text.PrintfLine("%s", strings.ReplaceAll(answer, "TAG", tag))
	}
}

// apply changes the configuration file.
func (s *endingSite) apply(edits ...edit) *config.Config {
	for _, e := range edits {
		s.keys = strings.Replace(s.keys, e.old, e.new, 1)
	}
	keys := s.keys
	for protocol, port := range s.ports {
		keys = strings.ReplaceAll(keys, "{"+protocol+"}", port)
	}
	return s.configureInstead(keys)
}

// An endingClient is a client of an endingSite.
type endingClient struct {
	*mailClient
	dialect
	t        *testing.T
	protocol string
}

func (s *endingSite) logIn(protocol, user string) *endingClient {
	s.t.Helper()
	c := &endingClient{s.connectTo(protocol), dialects[protocol], s.t, protocol}
	c.expect(c.greeting)
	for _, e := range c.login {
		e.command = strings.ReplaceAll(e.command, "USER_NAME", user)
		c.run(e)
	}
	return c
}

// beginWrite returns a new client of ada, whose write stays at the backend until finishWrites.
func (s *endingSite) beginWrite(protocol string) *endingClient {
	s.t.Helper()
	c := s.logIn(protocol, "ada")
	for _, e := range c.beforeWrite {
		c.run(e)
	}
	before := s.writes.Load()
	s.must(c.WriteLine(c.write.command))
	testwait.Until(s.t, "the backend has the write", func() bool { return s.writes.Load() > before })
	return c
}

func (c *endingClient) run(e exchange) {
	c.t.Helper()
	fmt.Fprint(c, e.command, "\r\n") // expect reports a closed connection
	c.expect(e.answer)
}

// expect returns the next line with a prefix.
func (c *endingClient) expect(prefix string) string {
	c.t.Helper()
	before, line, err := c.ReadUntil(prefix)
	if err != nil {
		c.t.Fatalf("%s: got %q, %v; want %q", c.protocol, before, err, prefix)
	}
	return line
}

// expectInterruption waits until a write gets an error, or loses its connection.
func (c *endingClient) expectInterruption() {
	c.t.Helper()
	line, err := c.ReadLine()
	if os.IsTimeout(err) || strings.HasPrefix(line, c.write.answer) {
		c.t.Fatalf("%s: got %q, %v; want an interrupted write", c.protocol, line, err)
	}
}

// The operations that end sessions. None waits for a write.

func reloading(e edit) func(*endingSite) {
	return func(s *endingSite) {
		s.apply(e)
		s.reload()
	}
}

func markingServer(state string) func(*endingSite) {
	return func(s *endingSite) {
		_, err := s.Admin().Director.Change(s.t.Context(), admin.ChangeServer{Server: "127.0.0.1", State: &state})
		s.must(err)
	}
}

func moveToOther(s *endingSite) {
	_, err := s.Admin().Director.Move(s.t.Context(), migrant, "other")
	s.must(err)
}

func kickAda(s *endingSite) {
	administer(s.testSite, admin.Disconnect{User: "ada"})
}

func beginShutdown(s *endingSite) {
	go s.stop() // the test's cleanup waits for it
}

func beginNodeDrain(s *endingSite) {
	var draining sync.WaitGroup
	s.t.Cleanup(draining.Wait)
	draining.Go(func() {
		// The end of the test may cancel it.
		_ = s.drainer.Drain(s.t.Context(), admin.Drain{Group: 10, Every: time.Millisecond}, func(admin.DrainStep) {})
	})
}

// runAtOnce runs all subtests at the same time. They mostly wait for the node's timers, and with t.Parallel
// each would keep another test from running meanwhile.
func runAtOnce[Row any](t *testing.T, rows map[string]Row, test func(*testing.T, Row)) {
	var running sync.WaitGroup
	for name, row := range rows {
		running.Go(func() {
			t.Run(name, func(t *testing.T) { test(t, row) })
		})
	}
	running.Wait()
}
