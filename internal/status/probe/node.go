package probe

import (
	"fmt"
	"net"
	"strings"
)

// Security is the protection of a connection.
type Security int

const (
	ImplicitTLS Security = iota // TLS from the first byte
	StartTLS                    // STARTTLS; on loopback also without TLS, if the server has none
	Plain                       // no TLS: the password is sent in clear text
)

// A Node is a server to probe.
type Node struct {
	Name     string // name in reports; if empty, ParseNode uses the text as written
	Addr     string // host:port
	Security Security
}

// schemes maps the scheme of a node's URL to the Security and the default port.
var schemes = map[string]struct {
	security Security
	port     string
}{
	"imaps": {ImplicitTLS, "993"},
	"imap":  {StartTLS, "143"},
	"plain": {Plain, "143"},
}

// ParseNode reads "imaps://host:port" (TLS), "imap://host:port" (STARTTLS) or "plain://host:port",
// optionally preceded by a name and "=". The port may be omitted. If the scheme is missing, it is
// imap for port 143, and otherwise imaps.
func ParseNode(s string) (Node, error) {
	name, where, ok := strings.Cut(s, "=")
	if !ok {
		where = name
	}
	scheme, hostport, ok := strings.Cut(where, "://")
	if !ok {
		scheme, hostport = "imaps", where
		if strings.HasSuffix(where, ":143") {
			scheme = "imap"
		}
	}
	how, ok := schemes[scheme]
	if !ok {
		return Node{}, fmt.Errorf("%q: want imaps://, imap:// or plain:// with host and port", s)
	}
	host, port, err := net.SplitHostPort(hostport)
	if err != nil {
		host, port = strings.Trim(hostport, "[]"), how.port
	}
	badHost := host == "" || strings.ContainsAny(host, "/ ") || (strings.Contains(host, ":") && net.ParseIP(host) == nil)
	if name == "" || badHost || port == "" {
		return Node{}, fmt.Errorf("%q: want a host; name= and scheme:// before it and a port after it are optional", s)
	}
	return Node{Name: name, Addr: net.JoinHostPort(host, port), Security: how.security}, nil
}
