// Package frontend lets the clients of all protocols in and out. It accepts connections, reads PROXY
// headers, enforces the limits for connections, addresses, users, open files and input before the
// login, and ends connections of dead clients, for a drain and at shutdown. It records the stages before
// the login. Each server has a Frontend, and the Frontends of a node form a Set.
//
// One implementation keeps the protocols from drifting apart, and the clients of one protocol from
// taking all open files. The control socket and the cluster's listeners have no Frontend: they must
// work while the others are full.
package frontend

import (
	"cmp"
	"container/list"
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// A Client is a connection that a Frontend has let in. Any goroutine may call its methods, except Serve.
// The Frontend holds its lock during Remote. Drains and shutdowns wait only for the work of an ending.Session.
type Client interface {
	// Serve talks to the client, on the connection's own goroutine.
	Serve()
	Remote() netip.Addr
	ending.Conn
}

// A Reason tells a client why its connection ends.
type Reason = ending.Reason

// The reasons that all protocols have.
const (
	Untrusted   Reason = "this address is not trusted"
	unlisted    Reason = "PROXY header from an address that is not listed"
	Full        Reason = "too many connections"
	AddressFull Reason = "too many connections from your address"
	UserFull    Reason = "too many connections for this user"
	Yield       Reason = "too many connections without a login"
	NoLogin     Reason = "no login in time"
	Timeout     Reason = "no data in time"
	Drained     Reason = "this server is being taken out of service, connect again"
	Rebalanced  Reason = "other servers have more room, connect again"
	Moved       Reason = ending.Moved
	Changed     Reason = "this account was changed, log in again"
	Kicked      Reason = "disconnected by an administrator"
	Shutdown    Reason = "server is shutting down"
)

// Goodbye returns the line with which a server ends a connection, or "" if the protocol has none.
// Protocols have the names of the configuration. The line is always a temporary error: after a
// permanent one, some MTAs return their mail to its senders.
func Goodbye(protocol string, why Reason) string {
	text := string(why)
	switch protocol {
	case "imap":
		return "* BYE [UNAVAILABLE] " + text + "\r\n" // RFC 5530 §3
	case "pop3":
		return "-ERR [SYS/TEMP] " + text + "\r\n" // RFC 3206
	case "managesieve":
		return `BYE (TRYLATER) "` + text + "\"\r\n"
	case "submission", "lmtp":
		code := "421 4.3.2 "
		switch why {
		case Untrusted, unlisted:
			code = "421 4.7.1 "
		case NoLogin, Timeout:
			code = "421 4.4.2 "
		}
		return code + text + "\r\n"
	}
	return ""
}

// Options configure a Frontend.
type Options struct {
	// Public lets in every address. Clients then count towards the limits of the Set, and yield to new
	// ones until they have logged in. Otherwise only the Trusted addresses and clients of Unix sockets may
	// connect, and only Limits apply: they use the files that the node has reserved.
	Public  bool
	Trusted []netip.Prefix
	// Yielding lets the clients of a Frontend that is not Public yield too.
	Yielding bool
	// Balancers are the addresses of known load balancers. It is a fault if they are turned away.
	Balancers []netip.Prefix
	// Stages, if set, replaces the Recorder of the Set.
	Stages *clientstage.Recorder
	Files  int // open files of each client, if Public
	Limits Limits
	// LimitKey and TrustedKey name the settings for Limits.Connections and Trusted, for operators.
	LimitKey, TrustedKey string
	// Abort, if set, is called when Shutdown has closed the last connections, to end their commands.
	Abort func()
	Log   zerolog.Logger
}

// Limits are the limits of one Frontend. A timeout of 0 means none.
type Limits struct {
	Connections  int
	LoginTimeout time.Duration // for the PROXY header, and for a TLS handshake
	WriteTimeout time.Duration // for a client that does not read
}

// A Frontend has the clients of one server, from any number of listeners.
type Frontend struct {
	o      Options
	set    *Set
	limits atomic.Pointer[Limits]
	lines  loglimit.Lines

	closing    context.Context // ends when Shutdown begins
	beginClose context.CancelFunc
	exited     chan struct{}  // gets a value when a client has gone
	open       sync.WaitGroup // listeners, and arriving and admitted clients

	// set.mu guards the following fields.

	// clients has all admitted clients. The value is nil unless the client can yield.
	clients   map[Client]*unauthenticatedClient
	anonymous list.List           // of *unauthenticatedClient; the first one yields next
	loggingIn list.List           // of *unauthenticatedClient whose credentials are being checked
	yielding  map[Client]struct{} // the part of clients that has yielded, and counts for no total any more
	draining  bool
	stats     Stats
}

// Stats are the counts of a Frontend.
type Stats struct {
	Open     int // admitted clients
	Arriving int // accepted connections that are neither admitted nor refused yet

	Accepted, Refused, Yielded uint64
}

// New adds a Frontend to a Set. If set is nil, the Frontend shares no limits with others.
func New(set *Set, o Options) *Frontend {
	if set == nil {
		set = new(Set)
	}
	f := &Frontend{o: o, set: set, clients: map[Client]*unauthenticatedClient{}, yielding: map[Client]struct{}{}}
	f.exited = make(chan struct{}, 1)
	f.closing, f.beginClose = context.WithCancel(context.Background())
	f.SetLimits(o.Limits)
	set.add(f)
	return f
}

// Set returns the Set of the Frontend.
func (f *Frontend) Set() *Set { return f.set }

// Stages returns the Frontend's Recorder.
func (f *Frontend) Stages() *clientstage.Recorder { return cmp.Or(f.o.Stages, &f.set.Stages) }

// SetLimits replaces the limits for later connections.
func (f *Frontend) SetLimits(l Limits) { f.limits.Store(&l) }

// Stats returns the current counts.
func (f *Frontend) Stats() Stats {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	stats := f.stats
	stats.Open = len(f.clients)
	return stats
}

// Clients returns the clients of the type C that match, in any order. The Frontend holds its lock during match.
func Clients[C Client](f *Frontend, match func(C) bool) (list []C) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	for c := range f.clients {
		typed, hasType := c.(C)
		if hasType && match(typed) {
			list = append(list, typed)
		}
	}
	return list
}

func (f *Frontend) all() []Client { return Clients(f, func(Client) bool { return true }) }
