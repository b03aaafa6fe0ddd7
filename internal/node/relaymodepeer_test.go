package node

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// A relaySite is a node with mode = "relay". The test plays both the clients and the backend.
type relaySite struct {
	*testSite
	backend net.Listener
	secure  bool // both sides use TLS
}

// withAndWithoutTLS runs a test twice. keys are further keys of the configuration.
func withAndWithoutTLS(t *testing.T, keys string, test func(*testing.T, *relaySite)) {
	t.Parallel()
	for name, secure := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, runRelaySite(t, secure, keys))
		})
	}
}

func runRelaySite(t *testing.T, secure bool, keys string) *relaySite {
	s := &relaySite{testSite: newTestSite(t), secure: secure}
	var err error
	s.backend, err = net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	t.Cleanup(func() { s.backend.Close() })
	s.must(s.backend.(*net.TCPListener).SetDeadline(time.Now().Add(testTimeout)))
	security := `tls = "none"`
	if secure {
		certFile, keyFile, err := testhost.SelfSigned(s.dir)
		s.must(err)
		pair, err := tls.LoadX509KeyPair(certFile, keyFile)
		s.must(err)
		s.backend = tls.NewListener(s.backend, &tls.Config{Certificates: []tls.Certificate{pair}})
		security = "ca_file = 'cert.pem'\nserver_name = 'localhost'"
	}
	c := s.configure(fmt.Sprintf(`%s
store.kind = "none"
[[upstream]]
name = "behind"
address = %q
users = ["*"]
mode = "relay"
keep_separator = true
%s`, keys, s.backend.Addr(), security))
	if secure {
		c.TLS.Certificates = []config.Certificate{{Cert: s.path("cert.pem"), Key: s.path("key.pem")}}
		c.Listen[0].Protocol = config.ProtocolIMAPS
	}
	s.start(c, Options{})
	return s
}

// A relayPeer is one end of a connection.
type relayPeer struct {
	t *testing.T
	*rawclient.IMAP
}

func (s *relaySite) peer(c net.Conn, err error) *relayPeer {
	s.t.Helper()
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	s.must(c.SetDeadline(time.Now().Add(testTimeout)))
	return &relayPeer{t: s.t, IMAP: rawclient.NewIMAP(c)}
}

func (p *relayPeer) say(lines ...string) {
	p.t.Helper()
	if err := p.WriteLine(strings.Join(lines, "\r\n")); err != nil {
		p.t.Fatal(err)
	}
}

// hear reads a line for each of the beginnings, and returns the last one.
func (p *relayPeer) hear(beginnings ...string) (line string) {
	p.t.Helper()
	for _, want := range beginnings {
		var err error
		line, err = p.Reader.ReadString('\n')
		if err != nil || !strings.HasPrefix(line, want) {
			p.t.Fatalf("got %q, %v; want %q", line, err, want)
		}
	}
	return line
}

func (p *relayPeer) hearEnd() {
	p.t.Helper()
	if rest, err := io.ReadAll(p.Reader); len(rest) > 0 || err != nil {
		p.t.Fatalf("got %.100q, %v; want the end of the connection", rest, err)
	}
}

// A relaySession has both ends of a session.
type relaySession struct{ client, backend *relayPeer }

func (s *relaySite) connect() *relayPeer {
	s.t.Helper()
	var client *relayPeer
	if s.secure {
		client = s.peer(tls.Dial("tcp", s.Addresses()[config.ProtocolIMAPS], &tls.Config{InsecureSkipVerify: true}))
	} else {
		client = s.peer(net.Dial("tcp", s.Addresses()[config.ProtocolIMAP]))
	}
	client.hear("* OK")
	return client
}

// acceptLogin returns the backend's end of the next connection with a login, and the tag of the login.
// It skips the node's probes.
func (s *relaySite) acceptLogin() (backend *relayPeer, tag string) {
	s.t.Helper()
	for {
		backend = s.peer(s.backend.Accept())
		_, _ = io.WriteString(backend.Conn, "* OK [CAPABILITY IMAP4rev1] Dovecot ready.\r\n") // a probe may have gone
		line, _ := backend.Reader.ReadString('\n')
		if tag, _, isLogin := strings.Cut(line, " LOGIN "); isLogin {
			return backend, tag
		}
		backend.Close()
	}
}

// logIn logs a client in as ada.
func (s *relaySite) logIn(client *relayPeer) relaySession {
	s.t.Helper()
	client.say("l LOGIN ada secret")
	backend, tag := s.acceptLogin()
	backend.say(tag + " OK [CAPABILITY IMAP4rev1 IDLE COMPRESS=DEFLATE] Logged in")
	client.hear("l OK [CAPABILITY IMAP4rev1 IDLE COMPRESS=DEFLATE UNAUTHENTICATE]")
	return relaySession{client, backend}
}

// selecting returns a new session in a mailbox.
func (s *relaySite) selecting(mailbox string) relaySession {
	s.t.Helper()
	session := s.logIn(s.connect())
	session.pass("s SELECT "+mailbox, "* OK [UIDVALIDITY 7] valid", "s OK selected")
	return session
}

// idling returns a new session in IDLE.
func (s *relaySite) idling(mailbox string) relaySession {
	s.t.Helper()
	session := s.selecting(mailbox)
	session.pass("i IDLE", "+ idling")
	return session
}

// pass checks that a command and its responses pass unchanged, and that nothing precedes them.
func (s relaySession) pass(command string, responses ...string) {
	s.client.t.Helper()
	s.client.say(command)
	s.backend.hear(command + "\r\n")
	s.backend.say(responses...)
	for _, response := range responses {
		s.client.hear(response + "\r\n")
	}
}

// refresh expects a refresh, which brings the client one response.
func (s relaySession) refresh(response string) {
	s.client.t.Helper()
	s.backend.hear("DONE", "hint NOOP", "i IDLE")
	s.backend.say("i OK done", response, "hint OK done", "+ idling")
	s.client.hear(response)
}
