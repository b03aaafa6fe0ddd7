package e2e

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestRelayed: users reach all services of their servers through one node, with real clients: they install a
// filter by ManageSieve, mail that arrives by LMTP is filtered, POP3 and IMAP show it, and they send mail.
// The server learns their addresses.
func TestRelayed(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	t.Parallel()
	t.Run("XCLIENT", func(t *testing.T) {
		t.Parallel()
		testRelayed(t, dovecot.Config{Trusts: true})
	})
	t.Run("PROXY", func(t *testing.T) {
		t.Parallel()
		testRelayed(t, dovecot.Config{HAProxy: true}, "imap", "pop3", "managesieve")
	})
}

func testRelayed(t *testing.T, config dovecot.Config, sendProxy ...string) {
	config.Users, config.Password, config.Services, config.Log = []string{user}, password, true, filepath.Join(t.TempDir(), "log")
	d, err := dovecot.Start(t.Context(), config)
	if errors.Is(err, dovecot.ErrMissing) && !strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of Dovecot:\n%s", d.Log())
		}
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	listen := map[string]any{}
	for _, protocol := range []string{"pop3", "managesieve", "lmtp", "submission"} {
		if listen[protocol], err = testhost.FreeAddr(); err != nil {
			t.Fatal(err)
		}
	}
	const renamed = "countess@example.org"
	n, err := node.New(binary, t.TempDir(), node.Settings{
		"store":  {"kind": "none"},
		"listen": listen,
		"auth": {"source": []map[string]any{
			{"name": "names", "kind": "passwd-file", "file": write(t, t.TempDir(), "users", renamed+"::::::: proxy=y nopassword=y destuser="+user)}}},
		"upstream": {"dovecot": map[string]any{"address": d.IMAP, "lookup": "names", "tls": "none", "users": []string{"*"},
			"pop3": ":" + port(d.POP3), "managesieve": ":" + port(d.Sieve), "lmtp": ":" + port(d.LMTP), "submission": submissions(t), "send_proxy": sendProxy}},
	})
	if err != nil {
		t.Fatal(err)
	}
	serve(t, n)
	through := filter{lmtp: listen["lmtp"].(string), sieve: listen["managesieve"].(string), pop3: listen["pop3"].(string)}
	script := write(t, t.TempDir(), "main.sieve", `require ["fileinto", "mailbox"];
if header :contains "subject" "invoice" { fileinto :create "Archive"; }
`)
	sieve := exec.CommandContext(t.Context(), "sieve-connect", "--notlsverify", "--server", "127.0.0.1", "--port", port(through.sieve), "--user", user, "--passwordfd", "3",
		"--exec", write(t, t.TempDir(), "commands", "upload "+script+" main\nactivate main\n"))
	sieve.ExtraFiles = []*os.File{reader(t, password+"\n")}
	finish(t, sieve)
	through.deliver(t, "invoice 7", "")
	through.deliver(t, "hello", "")
	through.to = renamed
	through.deliver(t, "invoice 8", "")
	if got := pop3(t, through.pop3, "STAT"); !strings.HasPrefix(got, "+OK 1 ") {
		t.Errorf("POP3 STAT: %q, want one message", got)
	}
	fetched := filepath.Join(t.TempDir(), "fetched")
	rc := write(t, t.TempDir(), "rc", fmt.Sprintf("poll 127.0.0.1 service %s protocol pop3 user %q password %q sslproto '' mda \"cat >>%s\" keep", port(through.pop3), user, password, fetched))
	if err := os.Chmod(rc, 0o600); err != nil {
		t.Fatal(err)
	}
	finish(t, exec.CommandContext(t.Context(), "fetchmail", "--nodetach", "--nosyslog", "-f", rc, "--idfile", fetched+".ids", "--pidfile", fetched+".pid"))
	if text, err := os.ReadFile(fetched); !strings.Contains(string(text), "Subject: hello") {
		t.Errorf("fetchmail has %q, %v", text, err)
	}
	send := func(secret string) *exec.Cmd {
		return exec.CommandContext(t.Context(), "swaks", "--server", "127.0.0.1", "--port", port(listen["submission"].(string)), "--auth", "PLAIN", "--auth-user", user, "--auth-password", secret,
			"--from", user, "--to", "grace@example.net", "--header", "Subject: sent")
	}
	finish(t, send(password))
	if out, err := send("wrong").CombinedOutput(); err == nil || !strings.Contains(string(out), "535 5.7.8") {
		t.Errorf("swaks with a wrong password: %v\n%s", err, out)
	}
	const elsewhere = "127.0.0.3"
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(elsewhere)}}
	nc, err := dialer.DialContext(t.Context(), "tcp", through.pop3)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	fmt.Fprintf(nc, "USER %s\r\nPASS %s\r\n", user, password)
	within(t, soon, "Dovecot logs the client's address", func() bool {
		text, err := os.ReadFile(config.Log)
		return err == nil && regexp.MustCompile("pop3-login: Info: (Login|Logged in): .* rip="+elsewhere).Match(text)
	})
	if who, err := n.Run(t.Context(), "", "who"); err != nil || !strings.Contains(who, elsewhere) || !strings.Contains(who, " pop3 ") {
		t.Errorf("who: %v\n%s", err, who)
	}
	if out, err := n.Run(t.Context(), "", "kick", "--address", elsewhere); err != nil || !strings.Contains(out, "ended 1 connection ") {
		t.Errorf("kick: %q, %v", out, err)
	}
	if _, err := io.Copy(io.Discard, nc); err != nil {
		t.Error(err)
	}
	c := login(t, n, nil)
	for box, count := range map[string]uint32{"INBOX": 1, "Archive": 2} {
		if data, err := c.Select(box, &imap.SelectOptions{ReadOnly: true}).Wait(); err != nil || data.NumMessages != count {
			t.Errorf("%s: %+v, %v", box, data, err)
		}
	}
}

// TestRelayedToPostfix: a Postfix that trusts the node and demands a full name in EHLO takes the mail of a
// local user. This user cannot pose as another one.
func TestRelayedToPostfix(t *testing.T) {
	t.Parallel()
	mta := newPostfix(t)
	if err := mta.Start(t.Context(), `
smtpd_authorized_xclient_hosts = 127.0.0.0/8
smtpd_helo_restrictions = reject_non_fqdn_helo_hostname
smtpd_relay_restrictions = permit_mynetworks, reject
default_transport = discard
`, ""); err != nil {
		t.Fatal(err)
	}
	address, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.New(binary, t.TempDir(), node.Settings{"listen": {"submission": address}, "proxy": {"submission": mta.Addr["smtp"]}})
	if err != nil {
		t.Fatal(err)
	}
	serve(t, n)
	if err := n.AddUser(t.Context(), user, password); err != nil {
		t.Fatal(err)
	}
	c, err := textproto.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, step := range []struct {
		command string
		reply   int
	}{
		{"", 220},
		{"EHLO laptop.example.org", 250},
		{"AUTH PLAIN " + base64.StdEncoding.EncodeToString([]byte("\x00"+user+"\x00"+password)), 235},
		{"XCLIENT LOGIN=grace@example.org", 502},
		{"MAIL FROM:<" + user + ">", 250},
		{"RCPT TO:<grace@example.net>", 250},
		{"DATA", 354},
		{"Subject: sent\r\n\r\n..\r\n.", 250},
		{"QUIT", 221},
	} {
		if step.command != "" {
			c.PrintfLine("%s", step.command)
		}
		if _, _, err := c.ReadResponse(step.reply); err != nil {
			t.Fatalf("%q: %v", step.command, err)
		}
	}
	within(t, soon, "Postfix logs the user", func() bool { return strings.Contains(mta.Log(), "sasl_username="+user) })
}

// finish runs a client, which must succeed.
func finish(t *testing.T, c *exec.Cmd) {
	t.Helper()
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", c.Args[0], err, out)
	}
}

// reader returns a file from which a program reads text.
func reader(t *testing.T, text string) *os.File {
	t.Helper()
	f, err := os.Open(write(t, t.TempDir(), "text", text))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// A submitter is a submission server that accepts mail only from the test's user.
type submitter struct{ t *testing.T }

func (s submitter) NewSession(*smtp.Conn) (smtp.Session, error) { return &submitted{t: s.t}, nil }

type submitted struct {
	t  *testing.T
	in bool
}

func (s *submitted) AuthMechanisms() []string { return []string{sasl.Plain} }

func (s *submitted) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, name, secret string) error {
		if s.in = name == user && secret == password; !s.in {
			return smtp.ErrAuthFailed
		}
		return nil
	}), nil
}

func (s *submitted) Mail(string, *smtp.MailOptions) error {
	if !s.in {
		return smtp.ErrAuthRequired
	}
	return nil
}

func (s *submitted) Rcpt(string, *smtp.RcptOptions) error { return nil }
func (s *submitted) Reset()                               {}
func (s *submitted) Logout() error                        { return nil }

func (s *submitted) Data(r io.Reader) error {
	text, err := io.ReadAll(r)
	if !strings.Contains(string(text), "Subject: sent") {
		s.t.Errorf("the submission server gets %q", text)
	}
	return err
}

// submissions starts a submission server and returns its address.
func submissions(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := smtp.NewServer(submitter{t})
	server.Domain, server.AllowInsecureAuth = "localhost", true
	go server.Serve(ln)
	t.Cleanup(func() { server.Close() })
	return ln.Addr().String()
}
