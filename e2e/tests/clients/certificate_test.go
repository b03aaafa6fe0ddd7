//go:build unix

package clients

import (
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// documentedCertificates runs the commands in docs/guides/login-methods.md that make an authority and a
// certificate for the tests' user. It returns the directory with the files.
func documentedCertificates(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../docs/guides/login-methods.md")
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile("(?s)```\n(openssl .*?)```").FindSubmatch(text)
	if commands == nil {
		t.Fatal("docs/guides/login-methods.md has no commands for openssl")
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", strings.Replace(string(commands[1]), "pkcs12", "pkcs12 -passout pass:", 1))
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir
}

// TestCertificates logs in with a certificate instead of a password, with STARTTLS and with TLS
// from the beginning. Disabling the user ends the connection.
func TestCertificates(t *testing.T) {
	e2e.Need(t, "openssl", "gsasl")
	t.Parallel()
	dir := documentedCertificates(t)
	ca, cert, key := filepath.Join(dir, "users-ca.pem"), filepath.Join(dir, "ada.pem"), filepath.Join(dir, "ada.key")
	n := e2e.StartNode(t, node.Settings{"tls": {"client_ca": ca}})
	e2e.Run(t, "gsasl", "--imap", "--connect=localhost:"+e2e.Port(n.IMAP), "--x509-ca-file="+n.CertFile, "--x509-cert-file="+cert, "--x509-key-file="+key,
		"--mechanism=EXTERNAL", "--authorization-id=", "--quiet")
	config := e2e.Trust(t, n)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	config.Certificates = []tls.Certificate{pair}
	c, err := imapclient.DialTLS(n.IMAPS, &imapclient.Options{TLSConfig: config})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if !c.Caps().Has("AUTH=EXTERNAL") {
		t.Error("EXTERNAL is not offered")
	}
	if err := c.Authenticate(sasl.NewExternalClient("")); err != nil {
		t.Fatal(err)
	}
	if e2e.Dial(t, n, nil).Caps().Has("AUTH=EXTERNAL") {
		t.Error("EXTERNAL is offered without a certificate")
	}
	if out, err := n.Run(t.Context(), "", "user", "disable", e2e.User); err != nil {
		t.Fatal(out, err)
	}
	<-c.Closed()
	again, err := imapclient.DialTLS(n.IMAPS, &imapclient.Options{TLSConfig: config})
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if err := again.Authenticate(sasl.NewExternalClient("")); err == nil || !strings.Contains(err.Error(), "disabled") {
		t.Errorf("login of a disabled user: got %v, want an error with \"disabled\"", err)
	}
	if strings.Count(e2e.FinalLog(t, n), "mechanism=EXTERNAL ") != 2 {
		t.Error("the log does not have two logins with EXTERNAL")
	}
}

func TestThunderbirdCertificate(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "openssl", "python3", "thunderbird")
	t.Parallel()
	dir := documentedCertificates(t)
	n := e2e.StartNode(t, node.Settings{"tls": {"client_ca": filepath.Join(dir, "users-ca.pem")}})
	e2e.Thunderbird(t, "--imap", n.IMAPS, "--cert", n.CertFile, "--security", "tls", "--certificate", filepath.Join(dir, "ada.p12"), "deliver", n.IMAPS, "read")
	if !strings.Contains(e2e.FinalLog(t, n), "mechanism=EXTERNAL") {
		t.Error("Thunderbird has not logged in with the certificate")
	}
}
