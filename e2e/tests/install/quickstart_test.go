//go:build unix

package install

import (
	"crypto/tls"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
)

// printed matches the data that a new user enters into a mail program.
var printed = regexp.MustCompile(`(?m)^ *(Hostname|Port|Username|Password) +(\S+)$`)

// dialPrinted waits for the introduction that a quick start prints, and connects to the server as it
// says.
func dialPrinted(t *testing.T, p *testhost.Process) (*imapclient.Client, map[string]string) {
	t.Helper()
	e2e.Within(t, e2e.Soon, "the printed data", func() bool { return strings.Contains(p.Log(), "Ctrl-C stops Starling") })
	said := map[string]string{}
	for _, m := range printed.FindAllStringSubmatch(p.Log(), -1) {
		said[m[1]] = m[2]
	}
	c, err := imapclient.DialTLS(net.JoinHostPort(said["Hostname"], said["Port"]), &imapclient.Options{TLSConfig: &tls.Config{InsecureSkipVerify: true}})
	if err != nil {
		p.Kill()
		t.Fatalf("%v\n%s", err, p.Log())
	}
	return c, said
}

// TestQuickstart follows the first steps in the README: start the server, log in with the printed
// data, and deliver a message with the printed command.
func TestQuickstart(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	if l, err := net.Listen("tcp", "127.0.0.1:1993"); err == nil { // another program may use the usual port
		defer l.Close()
	}
	start := func() (*testhost.Process, *imapclient.Client, map[string]string) {
		t.Helper()
		p, err := testhost.Start(t.Context(), nil, e2e.Binary, "serve", "--quickstart", "--data", data)
		if err != nil {
			t.Fatal(err)
		}
		c, said := dialPrinted(t, p)
		return p, c, said
	}
	p, c, said := start()
	if said["Port"] == "1993" {
		t.Errorf("the printed port is that of another program: %v", said)
	}
	if err := c.Login(said["Username"], said["Password"]).Wait(); err != nil {
		t.Fatalf("login with the printed data: %v\n%s", err, p.Log())
	}
	e2e.Select(t, c, "INBOX")

	deliver := exec.CommandContext(t.Context(), e2e.Binary, "deliver", said["Username"], "-c", filepath.Join(data, "config.toml"))
	deliver.Stdin = strings.NewReader("From: me@localhost\nSubject: Hello\n\nIt works.\n")
	if out, err := deliver.CombinedOutput(); err != nil {
		t.Fatalf("deliver: %v\n%s", err, out)
	}
	if got := e2e.FlagsBySubject(t, c, "INBOX"); got["Hello"] == nil {
		t.Errorf("INBOX has %v", got)
	}
	c.Close()
	if err := p.Stop(e2e.Soon); err != nil {
		t.Fatal(err)
	}

	// The second start uses the existing data and creates nothing.
	p, c, again := start()
	defer p.Stop(e2e.Soon)
	defer c.Close()
	if again["Username"] != said["Username"] || again["Password"] == said["Password"] {
		t.Errorf("the second start printed %v", again)
	}
	if err := c.Login(said["Username"], said["Password"]).Wait(); err != nil {
		t.Errorf("login with the first password: %v", err)
	}
}

// TestQuickstartUpstream follows the first steps in the README with an IMAP server that the reader
// already has: log in through Starling with the account there, without any local user.
func TestQuickstartUpstream(t *testing.T) {
	d := e2e.StartDovecot(t, dovecot.Config{Capability: "IMAP4rev1 UIDPLUS NAMESPACE CHILDREN"}, e2e.User)
	_, port, err := net.SplitHostPort(d.IMAPS)
	if err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(t.TempDir(), "data")
	command := []string{e2e.Binary, "serve", "--quickstart", "--data", data, "--upstream", "localhost:" + port}
	out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "not a trusted CA") {
		t.Fatalf("with an unknown certificate: %v\n%s", err, out)
	}
	p, err := testhost.Start(t.Context(), nil,
		"/usr/bin/env", append([]string{"SSL_CERT_FILE=" + d.CertFile}, command...)...)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop(e2e.Soon)
	c, _ := dialPrinted(t, p)
	defer c.Close()
	if before, _, _ := strings.Cut(p.Log(), "Starling is running in front of"); strings.TrimSpace(before) != "" {
		t.Errorf("before the introduction:\n%s", before)
	}
	if err := c.Login(e2e.User, e2e.Password).Wait(); err != nil {
		t.Fatalf("%v\n%s", err, p.Log())
	}
	e2e.Select(t, c, "INBOX")
	e2e.Within(t, e2e.Soon, "the list of features", func() bool {
		return strings.Contains(p.Log(), "Starling adds to localhost") && strings.Contains(p.Log(), "  IDLE: ")
	})
}
