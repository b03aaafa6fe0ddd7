package imapclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/proxy/deadaddresses"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// A Security is a connection's protection.
type Security uint8

// The kinds of protection.
const (
	TLS      Security = iota // from the first octet, port 993
	StartTLS                 // by STARTTLS before any other command but CAPABILITY, port 143
	Plain                    // none
)

// A Dialer opens connections to one server. Any number of goroutines may use it. Do not copy or
// change it after its first use.
type Dialer struct {
	// Addr is host:port. If the server has several addresses, separated by spaces, the first one is
	// used that accepts a connection. srv:DOMAIN stands for the addresses in the SRV records of a
	// domain.
	Addr     string
	Security Security
	// SendProxy means that the server expects a PROXY header with the client's address.
	SendProxy bool
	// TLS is the TLS configuration. If it is nil, the default configuration is used. If its
	// ServerName is empty, the host in the address is used.
	TLS *tls.Config
	// Roots, if set, returns the authorities that replace TLS.RootCAs. Each handshake calls it.
	Roots    func() *x509.CertPool
	Limits   Limits
	Timeouts Timeouts
	// RenewedTimeouts, if set, replaces Timeouts. Open connections call it before each operation.
	RenewedTimeouts func() Timeouts
	// RenewedLimits, if set, replaces Limits for new connections.
	RenewedLimits func() Limits
	// Deflate is the compressor for Conn.Compress, which requires it.
	Deflate *clientconn.Deflate
	// Connect opens the network connection. If it is nil, a net.Dialer does.
	Connect func(ctx context.Context, network, addr string) (net.Conn, error)
	// Check, if set, may refuse a network connection before anything is sent.
	Check func(net.Conn) error
	// CheckServer, if set, may refuse a connection to Addr after the greeting.
	CheckServer func(ctx context.Context, c *Conn, addr string) error
	// LookupSRV finds SRV records, as net.Resolver does. If it is nil, the system's resolver does.
	LookupSRV func(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
	// Observe, if set, is called with Addr before each connection. It returns the connection's
	// Observer.
	Observe func(addr string) Observer
	// Trace, if set, has the traces that may show the connections. Upstream names the server for them.
	Trace    *tracing.Hub
	Upstream string
	// Addresses, if set, shares the dead addresses with other Dialers.
	Addresses *deadaddresses.Addresses

	buffers      buffers
	capSets      capSets
	ownAddresses deadaddresses.Addresses // in place of a nil Addresses
	// plainWorks and plainFails record earlier logins by AUTHENTICATE PLAIN, see Conn.passwordLogin.
	plainWorks, plainFails atomic.Bool
	// hadSilentAddress means that a dead address must prove itself by a greeting, see noteSilent.
	hadSilentAddress atomic.Bool
	// esearchFails means that the server announces ESEARCH, but has refused it.
	esearchFails atomic.Bool
	// qresyncFails means that the server enables QRESYNC, but has refused it in SELECT.
	qresyncFails atomic.Bool
}

// To returns a Dialer with the same options for another server.
func (d *Dialer) To(addr string, security Security) *Dialer {
	return &Dialer{
		Addr:      addr,
		Security:  security,
		SendProxy: d.SendProxy,
		TLS:       d.TLS,
		Limits:    d.Limits,
		Timeouts:  d.Timeouts,
		Deflate:   d.Deflate,
		Connect:   d.Connect,
		Check:     d.Check,
		LookupSRV: d.LookupSRV,
		Roots:     d.Roots,
		Observe:   d.Observe,
		Trace:     d.Trace,
		Upstream:  d.Upstream,
		Addresses: d.Addresses,

		CheckServer:     d.CheckServer,
		RenewedTimeouts: d.RenewedTimeouts,
		RenewedLimits:   d.RenewedLimits,
	}
}

// CurrentTimeouts returns the timeouts that are in effect.
func (d *Dialer) CurrentTimeouts() Timeouts {
	if d.RenewedTimeouts != nil {
		return d.RenewedTimeouts()
	}
	return d.Timeouts
}

// CurrentLimits returns the limits for a new connection. The caller must not change them.
func (d *Dialer) CurrentLimits() *Limits {
	if d.RenewedLimits == nil {
		return &d.Limits
	}
	if renewed := d.RenewedLimits(); renewed != d.Limits {
		return new(renewed)
	}
	return &d.Limits
}

// Dial connects, starts TLS, and reads the greeting. It asks for the capabilities if the server has
// not sent them.
func (d *Dialer) Dial(ctx context.Context) (*Conn, error) { return d.DialFor(ctx, netip.Addr{}) }

// DialFor is like Dial, for a client with this address, which only a server with SendProxy gets.
func (d *Dialer) DialFor(ctx context.Context, client netip.Addr) (*Conn, error) {
	observer := d.observe()
	c, err := d.dial(ctx, client, observer)
	if observer != nil {
		observer.Connected(err)
		if err == nil && c.Certificate() != nil {
			observer.Secured(c.Certificate())
		}
	}
	return c, err
}

func (d *Dialer) dial(ctx context.Context, client netip.Addr, observer Observer) (*Conn, error) {
	c := &Conn{dialer: d}
	c.trace.account, _ = ctx.Value(accountKey{}).(string)
	c.traceClient(ctx)
	nc, name, err := d.DialTCP(ctx)
	if err != nil {
		err = &NetworkError{Op: "dial", Err: err}
		c.traceEnd(err)
		return nil, err
	}
	c.serverName = name
	c.socket = &socket{Conn: nc, timeouts: d.CurrentTimeouts, observer: observer}
	c.tap().Connected()
	c.top = c.socket
	c.r = reader{src: c.socket, conn: c, pool: &d.buffers, limits: d.CurrentLimits()}
	c.w.c = c
	finish, err := c.begin(ctx)
	if err != nil {
		nc.Close()
		return nil, err
	}
	if err := finish(c.open(ctx, client)); err != nil {
		err = c.end(err)
		if isTimeout(err) {
			d.noteSilent(ctx, nc, name)
		}
		if strings.HasPrefix(c.greetingText, "Waiting for authentication process") {
			err = fmt.Errorf("%w: %w", ErrAuthNotReady, err)
		}
		return nil, err
	}
	if d.CheckServer != nil {
		if err := d.CheckServer(ctx, c, d.Addr); err != nil {
			c.Close()
			return nil, &NetworkError{Op: "dial", Err: err}
		}
	}
	return c, nil
}

// ErrAuthNotReady is wrapped by the error of Dial if Dovecot has sent only its preliminary greeting.
var ErrAuthNotReady = errors.New("the server waits for its authentication process")

// keepaliveProbes is the number of unanswered probes after which a connection ends.
const keepaliveProbes = 3

// dialer returns a dialer whose connections end after Keepalive without a sign of life.
func (t Timeouts) dialer() *net.Dialer {
	if t.Keepalive <= 0 {
		return new(net.Dialer)
	}
	interval := max(t.Keepalive/(2*keepaliveProbes), time.Second).Truncate(time.Second)
	return &net.Dialer{
		Control: t.control,
		KeepAliveConfig: net.KeepAliveConfig{
			Enable:   true,
			Idle:     max(t.Keepalive-keepaliveProbes*interval, time.Second),
			Interval: interval,
			Count:    keepaliveProbes,
		},
	}
}

// open prepares a new connection for commands.
func (c *Conn) open(ctx context.Context, client netip.Addr) error {
	if c.dialer.SendProxy {
		if err := clientconn.WriteProxyHeader(c.socket, client); err != nil {
			return c.end(&NetworkError{Op: "dial", Err: err})
		}
	}
	if c.dialer.Security == TLS {
		if err := c.handshake(ctx); err != nil {
			return err
		}
	}
	if err := c.greeting(); err != nil {
		return err
	}
	if c.dialer.Security == StartTLS {
		if err := c.startTLS(ctx); err != nil {
			return err
		}
	}
	if err := c.ensureCaps(); err != nil {
		return err
	}
	// Few other servers offer both before the login.
	c.resemblesDovecot = c.caps.Has(imap.CapLoginReferrals) && c.caps.Has(imap.CapID) && !c.IsCyrus()
	return nil
}

// ensureCaps asks for the capabilities if the server has not sent them.
func (c *Conn) ensureCaps() error {
	if c.capsKnown {
		return nil
	}
	return c.run([]Command{&Capability{}})
}

// handshake starts TLS.
func (c *Conn) handshake(ctx context.Context) error {
	config := &tls.Config{}
	if c.dialer.TLS != nil {
		config = c.dialer.TLS.Clone()
	}
	if c.dialer.Roots != nil {
		config.RootCAs = c.dialer.Roots()
	}
	config.ServerName = cmp.Or(config.ServerName, c.serverName)
	if t := c.dialer.CurrentTimeouts().TLS; t > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t)
		defer cancel()
	}
	t := tls.Client(c.socket, config)
	if err := t.HandshakeContext(ctx); err != nil {
		return c.end(&NetworkError{Op: "TLS", Err: err})
	}
	c.top, c.r.src, c.tls = t, t, t
	return nil
}

// greeting reads the server's first response (RFC 9051 §7.1).
func (c *Conn) greeting() error {
	r := &c.r
	r.response()
	switch r.peek() {
	case '+':
		return c.end(&ProtocolError{Msg: "it greets like a POP3 server"})
	case '2':
		return c.end(&ProtocolError{Msg: "it greets like an SMTP or LMTP server"})
	}
	r.expect('*')
	r.spaces()
	kind := r.keyword()
	s := r.status(kind)
	if r.err != nil {
		return c.broken(r.err)
	}
	switch kind {
	case "OK":
	case "PREAUTH":
		// An attacker in between could forge PREAUTH to prevent TLS (RFC 9051 §11.1).
		if c.dialer.Security == StartTLS {
			return c.end(&ProtocolError{Msg: "PREAUTH before STARTTLS"})
		}
		c.loggedIn = true
		c.trace.loggedIn.Store(true)
	case "BYE":
		return c.end(&ByeError{Code: s.code, Text: s.text})
	default:
		return c.end(&ProtocolError{Msg: "first response is not a greeting"})
	}
	c.greetingText = s.text
	c.noteAlert(&s)
	if s.code == "CAPABILITY" {
		c.setCaps(r.text(s.arg))
	}
	return nil
}

// ErrNoStartTLS is the cause in a *NetworkError if the server has no STARTTLS.
var ErrNoStartTLS = errors.New("server does not offer STARTTLS")

// startTLS runs STARTTLS (RFC 9051 §6.2.1).
func (c *Conn) startTLS(ctx context.Context) error {
	if err := c.ensureCaps(); err != nil {
		return err
	}
	if !c.caps.Has(imap.CapStartTLS) {
		return c.end(&NetworkError{Op: "TLS", Err: ErrNoStartTLS})
	}
	if err := c.run([]Command{&simple{line: "STARTTLS"}}); err != nil {
		return err
	}
	// Data received before the TLS handshake may come from an attacker. So allow no data after the
	// reply, and ask for the capabilities again.
	if c.r.pos != c.r.end {
		return c.end(&ProtocolError{Msg: "data between STARTTLS and TLS"})
	}
	c.capsKnown, c.alerts = false, nil
	return c.handshake(ctx)
}

// Limits bound the memory and work that a server can cause. They are in octets unless stated
// otherwise, and must be positive.
type Limits struct {
	// Response limits one response, without streamed bodies. A whole SEARCH result is one response.
	Response int64
	// Value limits one value in memory: a string, a response code, an ENVELOPE.
	Value int
	// Memory limits the results of one call of Do or Fetch. It is approximate.
	Memory int
	// Depth limits the nesting of lists in a value.
	Depth int
	// Items limits the number of data items in one FETCH response.
	Items int
	// Skip limits the octets discarded during one operation: unread bodies, unknown responses, and
	// values over their limit.
	Skip int64
}

// DefaultLimits suit mailboxes of a million messages.
func DefaultLimits() Limits {
	return Limits{
		Response: defaults.UpstreamsMaxResponse,
		Value:    defaults.UpstreamsMaxValue,
		Memory:   defaults.UpstreamsMaxMemory,
		Depth:    defaults.UpstreamsMaxDepth,
		Items:    defaults.UpstreamsMaxItems,
		Skip:     defaults.UpstreamsMaxSkip,
	}
}

// Timeouts limit how long a connection waits. 0 means no limit.
type Timeouts struct {
	Dial     time.Duration // for the TCP connection
	TLS      time.Duration // for the TLS handshake
	Login    time.Duration // of silence during LOGIN and AUTHENTICATE: servers delay the reply to a wrong password
	Response time.Duration // of silence while a response is due, including the greeting
	Write    time.Duration // for the server to accept 32 KiB
	// Keepalive is the time after which a connection ends if the server's machine does not confirm
	// any packet, for example because a firewall has forgotten the connection. This is checked even
	// if there is no data to send. 0: the system's default, often some minutes. At least 3 s, in
	// whole seconds.
	Keepalive time.Duration
	// Command, if it is longer, replaces Response for the commands of imapserver's clients. After Response, the
	// Observer already gets a timeout as their result.
	Command time.Duration
}

// DefaultTimeouts suit a server in the same country.
func DefaultTimeouts() Timeouts {
	return Timeouts{
		Dial:      defaults.UpstreamsDialTimeout,
		TLS:       defaults.UpstreamsTLSTimeout,
		Login:     defaults.UpstreamsLoginTimeout,
		Response:  time.Minute,
		Write:     defaults.UpstreamsWriteTimeout,
		Keepalive: defaults.UpstreamsKeepaliveTimeout,
	}
}
