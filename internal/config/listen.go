package config

import (
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Server configures the process itself.
type Server struct {
	// The name that Starling uses in Received headers and in its LMTP greeting. If it is empty, the
	// machine's host name is used.
	Hostname string `toml:"hostname"`
	// The text that greets IMAP, POP3, ManageSieve and submission clients. If it is empty, IMAP
	// clients see "Starling ready", and the others see the host name.
	Greeting string `toml:"greeting" reload:"yes"`
	// The directory in which the node keeps its mail and all other data. A relative path starts at
	// the directory of the configuration file. All other relative paths start at this directory.
	DataDir string `toml:"data_dir" default:"/var/lib/imapd" empty:"widens"`
	// The Unix socket through which commands such as `imapd status` reach the running server. It
	// gives full control of the server, so its mode is 0600.
	ControlSocket string `toml:"control_socket" default:"control.sock" path:"yes"`
	// The lowest severity that is written to the log.
	LogLevel string `toml:"log_level" default:"info" oneof:"debug info warn error" reload:"yes"`
	// The format of the log: `console` is meant for people, and `json` for programs. With `auto`,
	// Starling uses `console` on a terminal and `json` elsewhere.
	LogFormat string `toml:"log_format" default:"auto" oneof:"auto console json"`
	// How long a reload, a drain, a move, a migration or a shutdown waits for work that a client
	// cannot safely repeat, such as a MOVE or a delivery. See
	// docs/guides/administration.md#how-sessions-end.
	GracePeriod time.Duration `toml:"grace_period" default:"30s" min:"5s" max:"1h" reload:"yes" decides:"yes"`
	// How long a shutdown waits for any running work, even if `grace_period` is longer. With
	// `"0s"`, it waits `grace_period` for work that cannot be repeated, and 5 seconds for
	// everything else.
	ShutdownLimit time.Duration `toml:"shutdown_timeout" min:"0s" max:"10m"`
	// ShutdownTimeout is the time for each part of a node to stop: ShutdownLimit, or else 5 seconds.
	ShutdownTimeout time.Duration `toml:"-" default:"5s"`
	// How long a node keeps accepting connections and mail after `imapd cluster drain`. `/readyz`
	// returns 503 immediately, so this gives load balancers time to notice.
	DrainDelay time.Duration `toml:"drain_delay" default:"10s" min:"0s" max:"1h" reload:"yes"`
	// How many clients a draining node disconnects at a time.
	DrainGroup int `toml:"drain_group" default:"50" min:"1" max:"1000000" reload:"yes"`
	// How long a draining node pauses between two groups of clients.
	DrainEvery time.Duration `toml:"drain_every" default:"1s" min:"1ms" max:"10m" reload:"yes"`
	// How long the node may spend draining after SIGTERM, including `drain_delay`. Nodes that drain
	// together share `drain_group`, and the groups grow if the time is too short. With `"0s"`, the
	// node stops without draining. Your service manager must allow for this time plus the shutdown.
	DrainOnStop time.Duration `toml:"drain_on_stop" min:"0s" max:"1d" reload:"yes"`
	// How many file descriptors are set aside for the store, deliveries, other nodes and
	// administration. Clients may use the rest of the system's limit (`ulimit -n` or
	// `LimitNOFILE`). If none is left for a new client, Starling closes the oldest connection that
	// has not logged in.
	ReservedFiles int `toml:"reserved_files" default:"1000" min:"0" max:"1000000"`
}

// Protocols of listeners.
const (
	ProtocolIMAP  = "imap"  // STARTTLS
	ProtocolIMAPS = "imaps" // TLS from the first byte
	ProtocolLMTP  = "lmtp"
	ProtocolSASL  = "sasl" // verifies logins for mail servers (package saslsocket)

	// Services of the users' servers, to which package passthrough passes the clients. The names that end
	// in s have TLS from the first byte.
	ProtocolPOP3        = "pop3"
	ProtocolPOP3S       = "pop3s"
	ProtocolManageSieve = "managesieve"
	ProtocolSubmission  = "submission"
	ProtocolSubmissions = "submissions"
)

// isPassthrough reports whether the clients of a protocol are passed to the users' servers.
func isPassthrough(protocol string) bool {
	switch protocol {
	case ProtocolPOP3, ProtocolPOP3S, ProtocolManageSieve, ProtocolSubmission, ProtocolSubmissions:
		return true
	}
	return false
}

// A Listen is an address on which the server accepts connections.
type Listen struct {
	// The address to listen on: `host:port`, `:port` for all of the machine's addresses, or
	// `unix:PATH` for a Unix socket. Only `lmtp` and `sasl` can use Unix sockets.
	Address string `toml:"address" required:"yes"`
	// The protocol of this listener. `imaps`, `pop3s` and `submissions` use implicit TLS, and the
	// other protocols for mail clients offer STARTTLS. An MTA uses `lmtp` to deliver mail,
	// with optional STARTTLS on TCP, and `sasl` to verify passwords. POP3, ManageSieve and submission
	// clients are passed on to the user's backend; the built-in store serves the first two itself. See docs/guides/protocols.md.
	Protocol string `toml:"protocol" oneof:"imap imaps lmtp sasl pop3 pop3s managesieve submission submissions" required:"yes"`
	// The load balancers whose connections must begin with a PROXY protocol header (v1 or v2), for
	// example `["10.0.0.1/32"]`. Other clients must not send one.
	ProxyFrom []netip.Prefix `toml:"proxy_from"`
	// The permissions of a Unix socket, which are `"0600"` if this is empty. An MTA that runs as
	// another user needs write access. Use `"0660"` in a directory that has the MTA's group and the
	// setgid bit, or `"0666"` in a directory that only the MTA may enter.
	SocketMode string `toml:"socket_mode"`
}

// unixPrefix begins an address that is the path of a Unix socket.
const unixPrefix = "unix:"

// Network returns the network and address for net.Listen.
func (l Listen) Network() (network, address string) {
	if path, ok := strings.CutPrefix(l.Address, unixPrefix); ok {
		return "unix", path
	}
	return "tcp", l.Address
}

// Mode returns the mode of the Unix socket.
func (l Listen) Mode() (fs.FileMode, error) {
	if l.SocketMode == "" {
		return 0o600, nil
	}
	n, err := strconv.ParseUint(l.SocketMode, 8, 9)
	return fs.FileMode(n), err
}

// TLS configures TLS for IMAP clients.
type TLS struct {
	// The server's certificates, as pairs of PEM files. The name that a client asks for (SNI)
	// selects the pair, and the first pair is the default. A pair with `*` in its paths stands for
	// all matching files. Starling reads the files again when they change. An empty list disables
	// TLS and STARTTLS, but turning TLS on or off needs a restart.
	// If you set `acme.domains`, the default pair is not used.
	Certificates []Certificate `toml:"certificates" reload:"yes"`
	// The lowest TLS version that clients may use, on all listeners that have these certificates.
	MinVersion string `toml:"min_version" default:"1.2" oneof:"1.2 1.3" reload:"yes"`
	// Additional TLS 1.2 cipher suites for old clients that support neither AES-GCM nor ChaCha20.
	// Use their IANA names, for example `["TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA"]`.
	ExtraCiphers []string `toml:"extra_ciphers"`
	// A PEM file with the CAs of client certificates. Setting it lets users log in with a
	// certificate instead of a password. Changes to the file's content apply without a restart.
	ClientCA string `toml:"client_ca" path:"yes"`
	// A file with the revocation lists of the CAs in `client_ca`. Changes to the file's content
	// apply without a restart.
	ClientCRL string `toml:"client_crl" path:"yes" empty:"widens"`
	// The field of a client certificate that contains the user's login name or alias.
	ClientUser string `toml:"client_user" default:"email" oneof:"email common-name uid"`
	// How long before a certificate expires Starling begins to log a daily warning. For short-lived
	// certificates, the warnings begin when a quarter of the lifetime is left.
	ExpiryWarning time.Duration `toml:"expiry_warning" default:"20d" min:"1d" max:"3650d"`
}

// A Certificate names two PEM files.
type Certificate struct {
	// The file with the server's certificate, followed by the intermediate certificates.
	Cert string `toml:"cert" path:"yes" required:"yes"`
	// The file with the certificate's private key.
	Key string `toml:"key" path:"yes" required:"yes"`
}

func (d *decoder) checkServer(s *Server) {
	d.checkGreeting(s.Greeting)
	d.need("server.data_dir", s.DataDir)
	d.need("server.control_socket", s.ControlSocket)
	if len(s.ControlSocket) > maxSocketPath {
		d.fault("server.control_socket", "%q; allowed: a path of at most %d bytes", s.ControlSocket, maxSocketPath)
	}
}

func (d *decoder) checkGreeting(text string) {
	const maxLength = 200 // with a host name, it fits the 512 bytes of an SMTP reply
	// Clients would take these for a response code, an APOP challenge or the end of a ManageSieve string.
	const reserved = `[]<>"\`
	isForbidden := func(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune(reserved, r) }
	if len(text) > maxLength || strings.ContainsFunc(text, isForbidden) {
		d.fault("server.greeting", "%q; allowed: at most %d printable ASCII characters, except %s", text, maxLength, reserved)
	}
}

func (d *decoder) checkTLS(t *TLS) {
	for i, pair := range t.Certificates {
		if pair.Cert == "" || pair.Key == "" {
			d.fault(fmt.Sprintf("tls.certificates[%d]", i), "needs both cert and key")
		}
	}
	if t.ClientCRL != "" && t.ClientCA == "" {
		d.fault("tls.client_crl", "needs client_ca, the authorities that have signed the list")
	}
}

// keepCertificateKeys undoes the changes of next that would turn TLS or ACME on or off, or look for the
// certificates in another data directory. It returns their keys.
func keepCertificateKeys(old, next *Config) (restart []string) {
	togglesTLS := (len(old.TLS.Certificates) == 0) != (len(next.TLS.Certificates) == 0)
	togglesACME := (len(old.ACME.Domains) == 0) != (len(next.ACME.Domains) == 0)
	if togglesACME {
		next.ACME.Domains = old.ACME.Domains
		restart = append(restart, "acme.domains")
	}
	needsRestart := togglesTLS || togglesACME || old.Server.DataDir != next.Server.DataDir
	if needsRestart && !slices.Equal(old.TLS.Certificates, next.TLS.Certificates) {
		next.TLS.Certificates = old.TLS.Certificates
		restart = append(restart, "tls.certificates")
	}
	return restart
}

func (d *decoder) checkListeners(c *Config) {
	if len(c.Listen) == 0 && !c.Cluster.Witness {
		d.fault("listen", "there must be at least one listener")
	}
	seen := make(map[string]int)
	for i, l := range c.Listen {
		key := fmt.Sprintf("listen[%d]", i)
		network, address := l.Network()
		if err := checkAddress(network, address); err != nil {
			d.fault(key+".address", "%q %v; allowed: host:port, or unix: and a path", l.Address, err)
		}
		same := sameAddress(l.Address)
		if first, ok := seen[same]; ok && !strings.HasSuffix(l.Address, ":0") {
			d.fault(key+".address", "%q is also the address of listen[%d]", l.Address, first)
		} else {
			seen[same] = i
		}
		forClients := l.Protocol != ProtocolLMTP && l.Protocol != ProtocolSASL && l.Protocol != ""
		if len(l.ProxyFrom) > 0 && (network == "unix" || l.Protocol == ProtocolLMTP) {
			d.fault(key+".proxy_from", "is only for the protocols of mail clients, on TCP")
		}
		if network == "unix" && forClients {
			d.fault(key+".address", "%s is served on TCP only", l.Protocol)
		}
		if isPassthrough(l.Protocol) && !c.relays(l.Protocol) {
			d.fault(key+".protocol", "%s needs the key %s in an [[upstream]] or in [proxy]: "+
				"the servers to which its clients are passed",
				l.Protocol, strings.TrimSuffix(l.Protocol, "s"))
		}
		if _, err := l.Mode(); err != nil {
			d.fault(key+".socket_mode", "%q; allowed: an octal number such as \"0660\"", l.SocketMode)
		} else if l.SocketMode != "" && network != "unix" {
			d.fault(key+".socket_mode", "is for Unix sockets only")
		}
		implicitTLS := l.Protocol == ProtocolIMAPS || l.Protocol == ProtocolPOP3S || l.Protocol == ProtocolSubmissions
		if implicitTLS && len(c.TLS.Certificates) == 0 {
			d.fault(key+".protocol", "%s needs tls.certificates", l.Protocol)
		}
	}
}

// sameAddress returns the same text for all forms of an address: localhost is 127.0.0.1, and there
// are several forms of "all addresses of this machine".
func sameAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || strings.HasPrefix(address, unixPrefix) {
		return address
	}
	switch strings.ToLower(host) {
	case "localhost":
		host = "127.0.0.1"
	case "0.0.0.0", "::":
		host = ""
	}
	return net.JoinHostPort(host, port)
}

// maxSocketPath is the largest length of a socket's path that all operating systems allow, in
// bytes.
const maxSocketPath = 103

func checkAddress(network, address string) error {
	if network == "unix" {
		if address == "" {
			return fmt.Errorf("has no path")
		}
		if len(address) > maxSocketPath {
			return fmt.Errorf("is a path longer than %d bytes", maxSocketPath)
		}
		return nil
	}
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("has no port")
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("has no port from 0 to 65535")
	}
	return nil
}

// isLoopback reports whether a host is this machine.
func isLoopback(host string) bool {
	addr, err := netip.ParseAddr(host)
	return err == nil && addr.IsLoopback() || host == "localhost"
}
