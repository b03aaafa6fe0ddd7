package auth

import (
	"cmp"
	"fmt"
	"net"
	"strings"
)

// A Place is the IMAP server that has a user's mail, according to a source of users. An empty field
// means that the source does not decide it.
type Place struct {
	Host string // a name or an IP address
	Port string
	TLS  string // implicit, starttls or none
	// AnyCertificate means that the server's certificate does not matter.
	AnyCertificate bool
	User           string // the user's name on the server
	// Password is for logins on the server, instead of the client's own password, which the source then
	// verifies. It belongs to User or, if Master is set, to this master user.
	Master, Password string
	// Elsewhere means that the user cannot log in without a backend: there is no local mailbox.
	Elsewhere bool
}

// String hides the password, so that it is never logged by mistake.
func (p Place) String() string {
	return fmt.Sprintf("host %q, port %q, tls %q, user %q", p.Host, p.Port, p.TLS, p.User)
}

// GoString hides the password too.
func (p Place) GoString() string { return "auth.Place{" + p.String() + "}" }

// Set applies a field that describes the server of a user: one of Dovecot's extra fields for proxies,
// or tls. Its result is false for all other fields.
func (p *Place) Set(field, value string) (bool, error) {
	switch strings.ToLower(field) {
	case "host":
		p.SetHost(value)
		p.Elsewhere = p.Elsewhere || value != ""
	case "port":
		p.Port = cmp.Or(value, p.Port)
	case "tls":
		return true, p.SetTLS(value)
	case "ssl":
		if p.TLS == "" {
			p.TLS = "implicit"
		}
		p.AnyCertificate = p.AnyCertificate || value == "any-cert"
	case "starttls":
		p.TLS = "starttls"
		p.AnyCertificate = p.AnyCertificate || value == "any-cert"
	case "destuser":
		p.User = value
	case "master":
		p.Master = value
	case "pass":
		p.Password = value
	case "proxy", "proxy_maybe":
		p.Elsewhere = true
	default:
		return false, nil
	}
	return true, nil
}

// SetHost sets the host. If value has the form host:port, it also sets the port.
func (p *Place) SetHost(value string) {
	p.Host = value
	if host, port, err := net.SplitHostPort(value); err == nil {
		p.Host, p.Port = host, port
	}
}

// SetTLS sets the kind of encryption.
func (p *Place) SetTLS(value string) error {
	value = strings.ToLower(value)
	switch value {
	case "", "implicit", "starttls", "none":
		p.TLS = value
		return nil
	}
	return fmt.Errorf("tls: %q; allowed: implicit, starttls, none", value)
}
