package imapserver_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/xdg-go/scram"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// authenticated replaces the server of h by one with a real Authenticator, whose password hashes
// are keys for SCRAM. If certified is set, the server treats every client as one with a valid
// certificate of the user alice. Otherwise it refuses the certificates.
func (h *host) authenticated(certified bool) {
	h.t.Helper()
	h.shutdown()
	names, err := auth.NewNormalizer(auth.NameOptions{})
	if err != nil {
		h.t.Fatal(err)
	}
	hasher, err := auth.NewHasher(auth.HashOptions{SCRAM: 4096})
	if err != nil {
		h.t.Fatal(err)
	}
	hash, err := hasher.Hash(h.t.Context(), "secret")
	if err != nil {
		h.t.Fatal(err)
	}
	if err := h.store.UpdateUser(h.t.Context(), named.Account(h.t.Context(), h.store, "alice"), mailbox.UserChange{Password: &hash}); err != nil {
		h.t.Fatal(err)
	}
	logins := auth.New(auth.Options{Users: h.store, Names: names, Hasher: hasher, Throttle: auth.ThrottleOptions{Disabled: true}})
	h.options.Auth = fakes.LocalLogins{Authenticator: logins}
	leaf, err := x509.ParseCertificate(h.options.TLS.Certificates[0].Certificate[0])
	if err != nil {
		h.t.Fatal(err)
	}
	h.options.Certificates = func() []*x509.Certificate { return []*x509.Certificate{leaf} }
	h.options.ClientUser = func(tls.ConnectionState) (string, error) {
		if certified {
			return "alice", nil
		}
		return "", errors.New("the certificate was revoked")
	}
	if h.server, err = imapserver.New(h.options); err != nil {
		h.t.Fatal(err)
	}
	h.closed = false
}

// dialTLS connects with TLS and reads nothing.
func (h *host) dialTLS(addr string) *client {
	h.t.Helper()
	return newClient(h.t, tls.Client(h.dial(addr).Conn, &tls.Config{InsecureSkipVerify: true}))
}

// TestOfferedMechanisms: SCRAM with channel binding needs TLS, and EXTERNAL a valid certificate.
func TestOfferedMechanisms(t *testing.T) {
	for certified, want := range map[bool]string{
		true:  " AUTH=PLAIN AUTH=LOGIN AUTH=SCRAM-SHA-256-PLUS AUTH=SCRAM-SHA-256 AUTH=EXTERNAL]",
		false: " AUTH=PLAIN AUTH=LOGIN AUTH=SCRAM-SHA-256-PLUS AUTH=SCRAM-SHA-256]",
	} {
		h := newHost(t, imapserver.DefaultSettings())
		h.authenticated(certified)
		if got := h.dial(h.listen(imapserver.ListenerOptions{})).line(); !strings.Contains(got, " AUTH=PLAIN AUTH=LOGIN AUTH=SCRAM-SHA-256]") {
			t.Errorf("wrong mechanisms without TLS: %s", got)
		}
		c := h.dialTLS(h.listen(imapserver.ListenerOptions{ImplicitTLS: true}))
		if got := c.line(); !strings.Contains(got, want) {
			t.Errorf("certified %v: wrong mechanisms in the greeting: %s", certified, got)
		}
		c.send("a AUTHENTICATE EXTERNAL =\r\n")
		if got := c.line(); strings.HasPrefix(got, "a OK ") != certified {
			t.Errorf("certified %v: answer to AUTHENTICATE EXTERNAL: %s", certified, got)
		}
		if refused := strings.Count(h.log.String(), `"message":"client certificate refused"`); refused != map[bool]int{false: 1}[certified] {
			t.Errorf("certified %v: the log has %d refused certificates", certified, refused)
		}
	}
}

// TestRevokedCertificate: only the connection that has logged in with the certificate ends.
func TestRevokedCertificate(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.authenticated(true)
	h.shutdown()
	var revoked atomic.Bool
	h.options.ClientUser = func(tls.ConnectionState) (string, error) {
		if revoked.Load() {
			return "", errors.New("the certificate was revoked")
		}
		return "alice", nil
	}
	var err error
	if h.server, err = imapserver.New(h.options); err != nil {
		t.Fatal(err)
	}
	h.closed = false
	addr := h.listen(imapserver.ListenerOptions{ImplicitTLS: true})
	certified, other := h.dialTLS(addr), h.loginTLS(addr)
	certified.line()
	certified.ok("AUTHENTICATE EXTERNAL =")
	h.server.CompareCertificates()
	certified.idle()
	revoked.Store(true)
	h.server.CompareCertificates()
	certified.ended("* BYE [EXPIRED] the certificate is no longer valid")
	other.ok("NOOP")
}

// TestSCRAMExchange: the client is logged in when it has accepted the server's signature, not
// before.
func TestSCRAMExchange(t *testing.T) {
	settings := imapserver.DefaultSettings()
	settings.MaxPerUser = 1
	h := newHost(t, settings)
	h.authenticated(false)
	c := h.dialTLS(h.listen(imapserver.ListenerOptions{ImplicitTLS: true}))
	c.line()
	state := c.Conn.(*tls.Conn).ConnectionState()
	binding, err := scram.NewTLSExporterBinding(&state)
	if err != nil {
		t.Fatal(err)
	}
	// exchange runs an exchange up to the server's signature.
	exchange := func(password string) string {
		t.Helper()
		client, err := scram.SHA256.NewClient("alice", password, "")
		if err != nil {
			t.Fatal(err)
		}
		conversation := client.NewConversationWithChannelBinding(binding)
		answer, err := conversation.Step("")
		if err != nil {
			t.Fatal(err)
		}
		c.send("a AUTHENTICATE SCRAM-SHA-256-PLUS " + base64.StdEncoding.EncodeToString([]byte(answer)) + "\r\n")
		for !conversation.Done() {
			challenge, ok := strings.CutPrefix(c.line(), "+ ")
			if !ok {
				return "refused"
			}
			text, err := base64.StdEncoding.DecodeString(challenge)
			if err != nil {
				t.Fatal(err)
			}
			if answer, err = conversation.Step(string(text)); err != nil {
				t.Fatal(err)
			}
			if !conversation.Done() {
				c.send(base64.StdEncoding.EncodeToString([]byte(answer)) + "\r\n")
			}
		}
		return "verified"
	}
	if got := exchange("wrong"); got != "refused" {
		t.Errorf("a wrong password is %s, want refused", got)
	}
	for range 2 {
		if got := exchange("secret"); got != "verified" {
			t.Fatal(got)
		}
		c.send("*\r\n")
		c.expect("a BAD authentication cancelled")
		if _, answer := c.do("SELECT INBOX"); answer != "BAD log in first" {
			t.Errorf("SELECT after a cancelled login: %s", answer)
		}
	}
	if got := exchange("secret"); got != "verified" {
		t.Fatal(got)
	}
	c.send("\r\n")
	c.expect("a OK ")
	c.ok("SELECT INBOX")
}
