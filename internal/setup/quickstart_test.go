package setup

import (
	"crypto/tls"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
)

func TestQuickstartUpstream(t *testing.T) {
	for upstream, want := range map[QuickstartUpstream]string{
		{Address: "mail.example.org"}:                   "mail.example.org implicit",
		{Address: "mail.example.org:143"}:               "mail.example.org:143 starttls",
		{Address: "imap://mail.example.org/"}:           "mail.example.org starttls",
		{Address: "imaps://[::1]:143"}:                  "[::1]:143 implicit",
		{Address: "imap://127.0.0.1:9143", TLS: "none"}: "127.0.0.1:9143 none",
	} {
		u, err := upstream.settings()
		if got := u.Address + " " + u.TLS; err != nil || got != want {
			t.Errorf("%+v: %s, %v", upstream, got, err)
		}
	}
}

func TestQuickstartTextFollowsTheListeners(t *testing.T) {
	for _, loopback := range []bool{true, false} {
		var out strings.Builder
		err := display.Fill(&out, quickstartOAuthText, &Introduction{Loopback: loopback})
		text := out.String()
		if err != nil || strings.Contains(text, "Only this machine") != loopback || strings.Contains(text, "no TLS") != loopback {
			t.Errorf("%v:\n%s", err, text)
		}
	}
}

func TestQuickstartPrintsTheComparison(t *testing.T) {
	const (
		backend = "  imapd check-upstream --user NAME --write -c trial.toml\n"
		proxy   = "  imapd probe --user NAME --node plain://127.0.0.1:1143 --node plain://127.0.0.1:1143\n"
	)
	for _, port := range []string{"1143", ""} {
		var out strings.Builder
		intro := &Introduction{Program: "imapd", Config: "trial.toml", Host: "127.0.0.1", Plain: port}
		if err := display.Fill(&out, quickstartUpstreamText, intro); err != nil {
			t.Fatal(err)
		}
		text := out.String()
		if !strings.Contains(text, backend) || !strings.Contains(text, "New mail keeps") {
			t.Errorf("the check of the backend or the delay of new mail is missing:\n%s", text)
		}
		if strings.Contains(text, proxy) != (port != "") {
			t.Errorf("the probe must be printed only with a plain port, which is %q:\n%s", port, text)
		}
	}
}

func TestQuickstartConfigIsValid(t *testing.T) {
	if _, err := config.Parse("quickstart.toml", quickstartConfig); err != nil {
		t.Fatal(err)
	}
}

// selfSignedBackend returns the address of a server that greets, with a certificate for another name.
func selfSignedBackend(t *testing.T) string {
	t.Helper()
	cert, key := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	if err := certificates.SelfSignedFor("dovecot.example.org", cert, key); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.2:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	if err != nil {
		t.Skip(err) // this system has only one loopback address
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			io.WriteString(c, "* OK [CAPABILITY IMAP4rev1] ready\r\n")
			io.Copy(io.Discard, c)
			c.Close()
		}
	}()
	return l.Addr().String()
}

func TestQuickstartAsksAboutUnknownCertificate(t *testing.T) {
	q := &Quickstart{Data: t.TempDir(), Upstream: QuickstartUpstream{Address: selfSignedBackend(t)}}
	q.LoadConfig = func() (*config.Config, error) { return config.Load(q.ConfigFile()) }
	_, err := q.Prepare(t.Context())
	if err == nil || !strings.Contains(err.Error(), "--upstream-ca FILE --upstream-name ") {
		t.Errorf("without a terminal: got %v, want both flags", err)
	}

	declined := errors.New("declined")
	q.Confirm = func(string) error { return declined }
	_, err = q.Prepare(t.Context())
	if err != declined || exists(q.ConfigFile()) {
		t.Errorf("after a no: got %v, want no configuration", err)
	}

	var questions []string
	q.Confirm = func(question string) error {
		questions = append(questions, question)
		return nil
	}
	for range 2 {
		if _, err := q.Prepare(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if len(questions) != 1 || !strings.Contains(questions[0], "fingerprint") {
		t.Errorf("two starts have asked %q, want one question with the fingerprint", questions)
	}
}
