//go:build unix

package pools

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const (
	smallSiteUsers = 5
	// slowUpload is longer than a hang.
	slowUpload = clientstage.HangAfter + 2*time.Second
)

// A smallSite has one node in front of one Dovecot and an MTA. Nobody else shows that it works.
type smallSite struct {
	t         *testing.T
	node      *node.Node
	backend   *dovecot.Server
	addresses map[string]string // of the node, by protocol

	passwordFile sync.Mutex
}

// A visitor is a user or a stranger, with an address of their own.
type visitor struct {
	*smallSite
	name    string
	address net.IP
}

// testEverydayBehavior is the part of TestHealthySite in which the users cause all failures.
func testEverydayBehavior(t *testing.T, mode string) {
	s := startSmallSite(t, mode)
	large := strings.Repeat("x", 200<<10)
	for _, behavior := range []struct {
		name  string
		times int
		act   func(visitor)
	}{
		{"normal use", 1, func(v visitor) { v.imap("SELECT INBOX", "OK").Close() }},
		{"a stale folder", 3, func(v visitor) { v.imap("SELECT Holidays", "NO").Close() }},
		{"an invalid folder", 3, func(v visitor) { v.imap("SELECT ~holidays", "NO").Close() }},
		{"a full mailbox", 3, func(v visitor) { v.imap(fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(large), large), "NO").Close() }},
		{"a slow upload", 1, visitor.uploadSlowly},
		{"a missing POP3 message", 3, func(v visitor) { v.pop3("RETR 99", "-ERR") }},
		{"a faulty script", 3, func(v visitor) { v.sieve("PUTSCRIPT \"a\" {5+}\r\nwrong", "NO").Close() }},
		{"a missing script", 3, func(v visitor) { v.sieve(`GETSCRIPT "gone"`, "NO").Close() }},
		{"a broken-off script", 3, func(v visitor) { v.beginScript().Close() }},
		{"a slow script", 1, visitor.uploadScriptSlowly},
		{"an unknown recipient", 3, func(v visitor) { v.submit("unknown@example.org", "550") }},
		{"a mistyped domain", 3, func(v visitor) { v.submit("grace@exmaple.org", "450") }},
		{"greylisting", 3, func(v visitor) { v.submit("later@example.net", "451") }},
		{"an old device", 3, func(v visitor) {
			v.failHandshake(&tls.Config{MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS10})
		}},
		{"strangers reject the certificate", 3, func(v visitor) { v.stranger().failHandshake(&tls.Config{ServerName: "localhost"}) }},
		{"guessers", 1, func(v visitor) { v.stranger().guess() }},
		{"a changed password", 3, visitor.useOldPassword},
	} {
		t.Log(behavior.name)
		var visitors sync.WaitGroup
		for i := range smallSiteUsers {
			visitors.Go(func() {
				for range behavior.times {
					behavior.act(visitor{s, smallSiteUser(i), net.IPv4(127, 0, 1, byte(i+1))})
				}
			})
		}
		s.watchStatus(behavior.name, visitors.Wait)
	}
}

func smallSiteUser(i int) string { return fmt.Sprintf("user%d@example.org", i) }

func startSmallSite(t *testing.T, mode string) *smallSite {
	var users []string
	for i := range smallSiteUsers {
		users = append(users, smallSiteUser(i))
	}
	s := &smallSite{t: t, addresses: make(map[string]string)}
	s.backend = e2e.StartDovecot(t, dovecot.Config{Services: true, Trusts: true, NoSync: true, Quota: "storage=100K"}, users...)
	listeners := make(map[string]any)
	for _, protocol := range []string{"pop3", "managesieve", "submission"} {
		s.addresses[protocol] = e2e.FreeOn(t, 1)
		listeners[protocol] = s.addresses[protocol]
	}
	upstream := map[string]any{
		"address":     s.backend.IMAP,
		"tls":         "none",
		"users":       []string{"*"},
		"mode":        mode,
		"pop3":        s.backend.POP3,
		"managesieve": s.backend.Sieve,
		"submission":  startPickyMTA(t),
	}
	var err error
	s.node, err = node.New(e2e.Binary, t.TempDir(), node.Settings{
		"store":    {"kind": "none"},
		"listen":   listeners,
		"imap":     {"plaintext_auth": "always"},
		"upstream": {"dovecot": upstream},
	})
	e2e.Must(t, err)
	e2e.Serve(t, s.node)
	s.addresses["imap"] = s.node.IMAP
	s.addresses["imaps"] = s.node.IMAPS
	return s
}

// watchStatus fails if the status is critical while wait runs, or afterwards.
func (s *smallSite) watchStatus(behavior string, wait func()) {
	acting, done := context.WithCancel(s.t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() {
		wait()
		done()
	})
	for isLast := false; !isLast; {
		testwait.Pace(acting, time.Second)
		isLast = acting.Err() != nil
		out, _ := s.node.Run(s.t.Context(), "", "status") // a warning is an error too
		if strings.Contains(out, "CRITICAL") || !strings.Contains(out, "OK: ") {
			s.t.Errorf("%s:\n%s", behavior, out)
			return
		}
	}
}

func (v visitor) stranger() visitor {
	return visitor{v.smallSite, "no" + v.name, net.IPv4(127, 0, 2, v.address.To4()[3])}
}

// A dialogue is a connection of a visitor. After an error it does nothing.
type dialogue struct {
	t     *testing.T
	conn  net.Conn // nil after an error
	lines *textproto.Conn
}

func (v visitor) dial(protocol string) *dialogue {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: v.address}}
	conn, err := dialer.DialContext(v.t.Context(), "tcp", v.addresses[protocol])
	if err != nil {
		v.t.Error(err)
		return &dialogue{t: v.t}
	}
	conn.SetDeadline(time.Now().Add(2 * time.Minute))
	return &dialogue{v.t, conn, textproto.NewConn(conn)}
}

func (d *dialogue) Close() {
	if d.conn != nil {
		d.conn.Close()
		d.conn = nil
	}
}

func (d *dialogue) write(text string) *dialogue {
	if d.conn != nil {
		io.WriteString(d.conn, text) // the next read fails too
	}
	return d
}

// await reads up to a line that begins with prefix.
func (d *dialogue) await(prefix string) *dialogue {
	var lines []string
	for d.conn != nil {
		line, err := d.lines.ReadLine()
		if strings.HasPrefix(line, prefix) {
			break
		}
		lines = append(lines, line)
		if err != nil {
			d.t.Errorf("got %q and %v, want %q", lines, err, prefix)
			d.Close()
		}
	}
	return d
}

func (d *dialogue) say(line, answer string) *dialogue { return d.write(line + "\r\n").await(answer) }

func (v visitor) plain() string {
	return base64.StdEncoding.EncodeToString([]byte("\x00" + v.name + "\x00" + e2e.Password))
}

func (v visitor) imap(command, status string) *dialogue {
	return v.dial("imap").say("a AUTHENTICATE PLAIN "+v.plain(), "a OK").say("b "+command, "b "+status)
}

func (v visitor) pop3(command, status string) {
	v.dial("pop3").await("+OK").say("AUTH PLAIN "+v.plain(), "+OK").say(command, status).Close()
}

func (v visitor) sieve(command, status string) *dialogue {
	return v.dial("managesieve").await("OK").say(`AUTHENTICATE "PLAIN" "`+v.plain()+`"`, "OK").say(command, status)
}

func (v visitor) submit(to, code string) {
	d := v.dial("submission").await("220").say("EHLO client.example.org", "250 ").say("AUTH PLAIN "+v.plain(), "235")
	d.say("MAIL FROM:<"+v.name+">", "250").say("RCPT TO:<"+to+">", code).Close()
}

func (v visitor) uploadSlowly() {
	d := v.imap("NOOP", "OK").say("c APPEND INBOX {20}", "+").write("Subject: x\r\n")
	testwait.Pace(v.t.Context(), slowUpload)
	d.say("\r\ntext\r\n", "c OK").Close()
}

func (v visitor) beginScript() *dialogue {
	return v.sieve("NOOP", "OK").write("PUTSCRIPT \"a\" {5+}\r\nke")
}

func (v visitor) uploadScriptSlowly() {
	d := v.beginScript()
	testwait.Pace(v.t.Context(), slowUpload)
	d.say("ep;", "OK").Close()
}

func (v visitor) failHandshake(config *tls.Config) {
	d := v.dial("imaps")
	defer d.Close()
	config.InsecureSkipVerify = config.ServerName == ""
	if d.conn != nil && tls.Client(d.conn, config).Handshake() == nil {
		v.t.Error("the handshake has succeeded")
	}
}

// guess tries passwords until Dovecot's delay is longer than a hang.
func (v visitor) guess() {
	for i := range 5 {
		v.dial("imap").say(fmt.Sprintf("a LOGIN %d%s guess%d", i, v.name, i), "a NO").Close()
	}
}

func (v visitor) useOldPassword() {
	v.passwordFile.Lock()
	err := v.backend.SetPassword(v.name, "another-password")
	v.passwordFile.Unlock()
	if err != nil {
		v.t.Error(err)
	}
	refused := false
	for !refused && !v.t.Failed() { // Dovecot reads the file once a second
		d := v.dial("pop3").await("+OK").write("USER " + v.name + "\r\n").await("+OK").write("PASS " + e2e.Password + "\r\n")
		if d.conn != nil {
			answer, _ := d.lines.ReadLine()
			refused = !strings.HasPrefix(answer, "+OK")
		}
		d.Close()
	}
}

// A pickyMTA accepts all logins, and refuses all recipients with Postfix's replies.
type pickyMTA struct{}

var recipientRefusals = map[string]error{
	"unknown@example.org": &smtp.SMTPError{Code: 550, EnhancedCode: smtp.EnhancedCode{5, 1, 1}, Message: "User unknown"},
	"grace@exmaple.org":   &smtp.SMTPError{Code: 450, EnhancedCode: smtp.EnhancedCode{4, 1, 2}, Message: "Domain not found"},
	"later@example.net":   &smtp.SMTPError{Code: 451, EnhancedCode: smtp.EnhancedCode{4, 7, 1}, Message: "Try again later"},
}

func (pickyMTA) AuthMechanisms() []string { return []string{sasl.Plain} }
func (pickyMTA) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, _, _ string) error { return nil }), nil
}
func (pickyMTA) Mail(string, *smtp.MailOptions) error      { return nil }
func (pickyMTA) Rcpt(to string, _ *smtp.RcptOptions) error { return recipientRefusals[to] }
func (pickyMTA) Data(io.Reader) error                      { return nil }
func (pickyMTA) Reset()                                    {}
func (pickyMTA) Logout() error                             { return nil }

func startPickyMTA(t *testing.T) (address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	e2e.Must(t, err)
	server := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return pickyMTA{}, nil }))
	server.AllowInsecureAuth = true
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(ln) })
	t.Cleanup(func() {
		server.Close()
		serving.Wait()
	})
	return ln.Addr().String()
}
