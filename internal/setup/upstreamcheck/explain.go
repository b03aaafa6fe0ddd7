package upstreamcheck

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// SettingNames are the names by which an administrator changes the settings of a backend.
type SettingNames struct {
	address, serverName, ca, tls string
	startTLS, implicitTLS        string // the setting tls as it is typed, with its value
}

var (
	// KeyNames are the keys of the configuration.
	KeyNames = SettingNames{
		address: "address", serverName: "server_name", ca: "ca_file", tls: "tls",
		startTLS: `tls = "starttls"`, implicitTLS: `tls = "implicit"`,
	}
	// FlagNames are the flags of imapd setup and of the quick start.
	FlagNames = SettingNames{
		address: "--upstream", serverName: "--upstream-name", ca: "--upstream-ca", tls: "--upstream-tls",
		startTLS: "--upstream-tls starttls", implicitTLS: "--upstream-tls implicit",
	}
)

// explain describes err, with the keys of the configuration that may be the reason.
func (k *check) explain(err error) string {
	return Explain(k.upstream, err, KeyNames)
}

// Explain describes an error of a backend for an administrator. If a setting may be the
// reason, it names the setting in parentheses.
func Explain(u *config.Upstream, err error, names SettingNames) string {
	at := u.HostPort()
	if imapclient.NeedsOAuth(err) {
		return at + `: the backend accepts only OAuth tokens, no passwords (set login = "oauth", see docs/guides/oauth.md)`
	}
	if e, ok := errors.AsType[*imapclient.StatusError](err); ok {
		return statusHints[e.Code] + e.Error()
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		if e.IsNotFound {
			return fmt.Sprintf("%s: unknown host (check %s)", e.Name, names.address)
		}
		return fmt.Sprintf("%s: DNS lookup failed: %v", e.Name, e)
	}
	if e, ok := errors.AsType[x509.HostnameError](err); ok {
		valid := certificateNames(e.Certificate)
		if valid == "" {
			return fmt.Sprintf("%s: the certificate has no subjectAltName, so it is valid for no name: create a new one on the backend", at)
		}
		return fmt.Sprintf("%s: the certificate is for %s, not for %s (set %s to a name in the certificate, or correct %s)",
			at, valid, e.Host, names.serverName, names.address)
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Sprintf("%s: the certificate is not signed by a trusted CA (check %s)", at, names.ca)
	}
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		if time.Now().Before(e.Cert.NotBefore) {
			return fmt.Sprintf("%s: the certificate is not valid before %s (check the clocks)", at, e.Cert.NotBefore.UTC().Format(time.DateTime+" MST"))
		}
		return fmt.Sprintf("%s: the certificate expired on %s", at, e.Cert.NotAfter.UTC().Format(time.DateOnly))
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return fmt.Sprintf("%s: the backend does not use implicit TLS (try %s, or another port)", at, names.startTLS)
	}
	protocol, _ := errors.AsType[*imapclient.ProtocolError](err)
	network, _ := errors.AsType[*imapclient.NetworkError](err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Sprintf("%s: connection refused: nothing listens there (start the backend, or correct %s)", at, names.address)
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return fmt.Sprintf("%s: no route to this host (check %s, and the firewall)", at, names.address)
	case errors.Is(err, imapclient.ErrNoStartTLS):
		return fmt.Sprintf("%s: the backend offers no STARTTLS (check %s)", at, names.tls)
	case errors.Is(err, imapclient.ErrLoginDisabled):
		return fmt.Sprintf("%s: the backend accepts no passwords on this connection (check %s)", at, names.tls)
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		text := fmt.Sprintf("%s: no answer in time", at)
		switch {
		case network != nil && network.Op == "dial":
			text += fmt.Sprintf(" (check %s, and the firewall)", names.address)
		case u.TLS != config.UpstreamImplicit:
			text += "; if the backend uses implicit TLS, set " + names.implicitTLS
		}
		return text
	case protocol != nil:
		return fmt.Sprintf("%s: not an IMAP server, or a broken one: %v", at, protocol)
	case hungUp(err):
		text := fmt.Sprintf("%s: the backend closed the connection without a greeting or answer: "+
			"it is full (Dovecot: process_limit of imap-login), is not an IMAP server, refuses this machine's address, or ", at)
		if slices.Contains(u.SendProxy, config.ProtocolIMAP) {
			return text + "accepts no PROXY header from it (Dovecot: haproxy_trusted_networks)"
		}
		return text + "expects a PROXY header (send_proxy)"
	}
	return fmt.Sprintf("%s: %v", at, err)
}

// statusHints explain the codes with which a server refuses a command.
var statusHints = map[imap.ResponseCode]string{
	imap.ResponseCodeAuthenticationFailed: "wrong user name or password; ",
	imap.ResponseCodePrivacyRequired:      "the backend requires TLS for logins (check tls); ",
	imap.ResponseCodeAuthorizationFailed:  "this user may not log in for others (check master_user); ",
	imap.ResponseCodeExpired:              "the password has expired; ",
	imap.ResponseCodeUnavailable:          "the backend reports a temporary failure; ",
	imap.ResponseCodeNonExistent:          "no such mailbox; ",
}

// hungUp reports whether the server has closed the connection without a response.
func hungUp(err error) bool {
	_, network := errors.AsType[*imapclient.NetworkError](err)
	return network && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET))
}

// certificateNames lists the names and addresses for which a certificate is valid.
func certificateNames(cert *x509.Certificate) string {
	names := slices.Clone(cert.DNSNames)
	for _, address := range cert.IPAddresses {
		names = append(names, address.String())
	}
	return strings.Join(names, ", ")
}
