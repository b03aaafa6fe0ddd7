package upstreamcheck

import (
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestExplain checks the explanations of errors that a server on this machine cannot cause.
func TestExplain(t *testing.T) {
	u := &config.Upstream{Address: "imap.example.org", TLS: config.UpstreamImplicit}
	expired := x509.CertificateInvalidError{Cert: &x509.Certificate{NotAfter: time.Unix(0, 0)}, Reason: x509.Expired}
	for want, err := range map[string]error{
		"imap.example.org: unknown host (check address)": &net.DNSError{Name: "imap.example.org", IsNotFound: true},
		"DNS lookup failed":                                                 &net.DNSError{Name: "imap.example.org", IsTimeout: true},
		"the certificate expired on 1970-01-01":                             expired,
		"imap.example.org:993: the backend offers no STARTTLS (check tls)":  imapclient.ErrNoStartTLS,
		"imap.example.org:993: no answer in time":                           os.ErrDeadlineExceeded,
		"the backend closed the connection":                                 io.EOF,
		"without a greeting or answer":                                      io.ErrUnexpectedEOF,
		"it is full (Dovecot: process_limit of imap-login), is not an IMAP": syscall.ECONNRESET,
		"the backend requires TLS for logins (check tls)":                   &imapclient.StatusError{Command: "LOGIN", Type: "NO", Code: "PRIVACYREQUIRED"},
		`LOGIN: server says NO "because"`:                                   &imapclient.StatusError{Command: "LOGIN", Type: "NO", Text: "because"},
		"imap.example.org:993: dial: something else":                        errors.New("something else"),
	} {
		if _, ok := errors.AsType[*imapclient.StatusError](err); !ok {
			err = &imapclient.NetworkError{Op: "dial", Err: err}
		}
		if got := Explain(u, err, KeyNames); !strings.Contains(got, want) {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
}
