//go:build unix

package proxy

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

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestPassthrough: users reach all services of their servers through one node, with real clients: they install a
// filter by ManageSieve, mail that arrives by LMTP is filtered, POP3 and IMAP show it, and they send mail.
// The server learns their addresses.
func TestPassthrough(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	t.Parallel()
	t.Run("XCLIENT", func(t *testing.T) {
		t.Parallel()
		testPassthrough(t, dovecot.Config{Trusts: true})
	})
	t.Run("PROXY", func(t *testing.T) {
		t.Parallel()
		testPassthrough(t, dovecot.Config{HAProxy: true}, "imap", "pop3", "managesieve")
	})
}

func testPassthrough(t *testing.T, config dovecot.Config, sendProxy ...string) {
	config.Users, config.Password, config.Services, config.Log = []string{e2e.User}, e2e.Password, true, filepath.Join(t.TempDir(), "log")
	d, err := dovecot.Start(t.Context(), config)
	if errors.Is(err, dovecot.ErrMissing) && !e2e.Strict() {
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
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
		"store":  {"kind": "none"},
		"listen": listen,
		"auth": {"source": []map[string]any{
			{"name": "names", "kind": "passwd-file", "file": e2e.WriteFile(t, t.TempDir(), "users", renamed+"::::::: proxy=y nopassword=y destuser="+e2e.User)}}},
		"upstream": {"dovecot": map[string]any{"address": d.IMAP, "lookup": "names", "tls": "none", "users": []string{"*"},
			"pop3": ":" + e2e.Port(d.POP3), "managesieve": ":" + e2e.Port(d.Sieve), "lmtp": ":" + e2e.Port(d.LMTP), "submission": e2e.Submissions(t), "send_proxy": sendProxy}},
	})
	if err != nil {
		t.Fatal(err)
	}
	e2e.Serve(t, n)
	through := e2e.SieveFilter{LMTP: listen["lmtp"].(string), Sieve: listen["managesieve"].(string), POP3: listen["pop3"].(string)}
	script := e2e.WriteFile(t, t.TempDir(), "main.sieve", `require ["fileinto", "mailbox"];
if header :contains "subject" "invoice" { fileinto :create "Archive"; }
`)
	sieve := exec.CommandContext(t.Context(), "sieve-connect", "--notlsverify", "--server", "127.0.0.1", "--port", e2e.Port(through.Sieve), "--user", e2e.User, "--passwordfd", "3",
		"--exec", e2e.WriteFile(t, t.TempDir(), "commands", "upload "+script+" main\nactivate main\n"))
	sieve.ExtraFiles = []*os.File{reader(t, e2e.Password+"\n")}
	finish(t, sieve)
	through.Deliver(t, "invoice 7", "")
	through.Deliver(t, "hello", "")
	through.To = renamed
	through.Deliver(t, "invoice 8", "")
	if got := e2e.POP3(t, through.POP3, "STAT"); !strings.HasPrefix(got, "+OK 1 ") {
		t.Errorf("POP3 STAT: %q, want one message", got)
	}
	fetched := filepath.Join(t.TempDir(), "fetched")
	rc := e2e.WriteFile(t, t.TempDir(), "rc", fmt.Sprintf("poll 127.0.0.1 service %s protocol pop3 user %q password %q sslproto '' mda \"cat >>%s\" keep", e2e.Port(through.POP3), e2e.User, e2e.Password, fetched))
	if err := os.Chmod(rc, 0o600); err != nil {
		t.Fatal(err)
	}
	finish(t, exec.CommandContext(t.Context(), "fetchmail", "--nodetach", "--nosyslog", "-f", rc, "--idfile", fetched+".ids", "--pidfile", fetched+".pid"))
	if text, err := os.ReadFile(fetched); !strings.Contains(string(text), "Subject: hello") {
		t.Errorf("fetchmail has %q, %v", text, err)
	}
	send := func(secret string) *exec.Cmd {
		return exec.CommandContext(t.Context(), "swaks", "--server", "127.0.0.1", "--port", e2e.Port(listen["submission"].(string)), "--auth", "PLAIN", "--auth-user", e2e.User, "--auth-password", secret,
			"--from", e2e.User, "--to", "grace@example.net", "--header", "Subject: sent")
	}
	finish(t, send(e2e.Password))
	if out, err := send("wrong").CombinedOutput(); err == nil || !strings.Contains(string(out), "535 5.7.8") {
		t.Errorf("swaks with a wrong password: %v\n%s", err, out)
	}
	const elsewhere = "127.0.0.3"
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(elsewhere)}}
	nc, err := dialer.DialContext(t.Context(), "tcp", through.POP3)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	fmt.Fprintf(nc, "USER %s\r\nPASS %s\r\n", e2e.User, e2e.Password)
	e2e.Within(t, e2e.Soon, "Dovecot logs the client's address", func() bool {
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
	c := e2e.Login(t, n, nil)
	for box, count := range map[string]uint32{"INBOX": 1, "Archive": 2} {
		if data, err := c.Select(box, &imap.SelectOptions{ReadOnly: true}).Wait(); err != nil || data.NumMessages != count {
			t.Errorf("%s: %+v, %v", box, data, err)
		}
	}
}

// TestPassthroughToPostfix: a Postfix that trusts the node and demands a full name in EHLO takes the mail of a
// local user. This user cannot pose as another one.
func TestPassthroughToPostfix(t *testing.T) {
	t.Parallel()
	mta := e2e.NewPostfix(t)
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
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{"listen": {"submission": address}, "proxy": {"submission": mta.Addr["smtp"]}})
	if err != nil {
		t.Fatal(err)
	}
	e2e.Serve(t, n)
	if err := n.AddUser(t.Context(), e2e.User, e2e.Password); err != nil {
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
		{"AUTH PLAIN " + base64.StdEncoding.EncodeToString([]byte("\x00"+e2e.User+"\x00"+e2e.Password)), 235},
		{"XCLIENT LOGIN=grace@example.org", 502},
		{"MAIL FROM:<" + e2e.User + ">", 250},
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
	e2e.Within(t, e2e.Soon, "Postfix logs the user", func() bool { return strings.Contains(mta.Log(), "sasl_username="+e2e.User) })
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
	f, err := os.Open(e2e.WriteFile(t, t.TempDir(), "text", text))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}
