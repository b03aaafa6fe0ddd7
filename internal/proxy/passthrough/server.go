package passthrough

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/telemetry/errorlog"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// Options configure a Server. All fields must be set, except Greeting, TLS, Frontends, Trace and Log.
type Options struct {
	Hostname string
	Greeting func() string // returns a text that needs no quoting, or "" for the default
	TLS      *tls.Config   // nil: clients cannot use TLS

	// Mechanisms are the SASL mechanisms with a password or a token that clients can use.
	Mechanisms func() []string
	// Login finds the user's server, and calls connect, which logs in there. It may do so again with another
	// server. The error of connect wraps auth.ErrCredentials if the server refuses them. Login delays and
	// logs failed logins. After a success, the Server calls Target.Done at the end of the session.
	Login func(ctx context.Context, service Service, remote netip.Addr, c auth.Credentials, connect ConnectFunc) (*Target, error)
	// Servers returns the servers that are in use. Before the login, clients see their common features.
	// A Target with a LocalService must be the only one.
	Servers func(Service) []*Target

	Frontends      *frontend.Set // the other servers of the node
	Trace          *tracing.Hub
	MaxConnections int
	LoginTimeout   time.Duration // from connecting to a successful login
	DialTimeout    time.Duration // for logging in to the user's server
	WriteTimeout   time.Duration // for a peer that does not read
	ReaderTimeout  time.Duration // replaces it for a client that has logged in, unless it is 0
	Log            zerolog.Logger
}

// A ConnectFunc logs in to the server of a user, in place of an earlier one.
type ConnectFunc = func(context.Context, *Target) error

// A Service is one of the protocols.
type Service string

// The services.
const (
	POP3        Service = "pop3"
	ManageSieve Service = "managesieve"
	Submission  Service = "submission"
)

// A protocol knows how clients log in, and how to log in to a server.
type protocol interface {
	// greet sends the first lines to a client.
	greet(c *client) error
	// command handles one command of a client that has not logged in.
	command(c *client, line string) error
	// open reads the greeting of a server, begins TLS if necessary, and returns the server's features.
	open(s *server) ([]string, error)
	// login sends the address of the client, if the server accepts it, and the credentials.
	login(ctx context.Context, s *server, c *client) (response, error)
}

var protocols = map[Service]protocol{POP3: pop3{}, ManageSieve: sieve{}, Submission: submission{}}

// A Server serves the clients of any number of listeners.
type Server struct {
	o        Options
	frontend *frontend.Frontend
	lines    loglimit.Lines
	refusals *errorlog.History
	features map[Service]*features
	stats    map[Service]*counters
	name     string // the IDs of sessions begin with it
	logins   atomic.Uint64

	running context.Context // ends at Shutdown
	stop    context.CancelFunc
	asking  sync.WaitGroup // for features
}

type counters struct{ open, logins, refused, failed atomic.Int64 }

// Stats are the counts of one service.
type Stats struct {
	Service Service
	Open    int64 // connections after the login
	Logins  int64 // that have worked
	Refused int64 // logins
	Failed  int64 // logins that could not be completed
}

// nameLength is the number of random characters that tell the sessions of nodes apart.
const nameLength = 6

// New returns a Server.
func New(o Options) *Server {
	s := &Server{
		o:        o,
		refusals: errorlog.New(o.Log),
		features: map[Service]*features{},
		stats:    map[Service]*counters{},
		name:     strings.ToLower(rand.Text()[:nameLength]),
	}
	s.running, s.stop = context.WithCancel(context.Background())
	s.frontend = frontend.New(o.Frontends, frontend.Options{
		Public:   true,
		Files:    2, // the connections to the client and to its server
		LimitKey: "proxy.max_relayed",
		Limits:   frontend.Limits{Connections: o.MaxConnections, LoginTimeout: o.LoginTimeout, WriteTimeout: o.WriteTimeout},
		Log:      o.Log,
	})
	for service := range protocols {
		s.features[service] = &features{servers: map[string]*serverFeatures{}}
		s.stats[service] = new(counters)
	}
	return s
}

// Stats returns the counts of each service.
func (s *Server) Stats() (list []Stats) {
	for _, service := range []Service{POP3, ManageSieve, Submission} {
		c := s.stats[service]
		list = append(list, Stats{
			Service: service,
			Open:    c.open.Load(),
			Logins:  c.logins.Load(),
			Refused: c.refused.Load(),
			Failed:  c.failed.Load(),
		})
	}
	return list
}

// ListenerOptions configure the connections of one listener.
type ListenerOptions struct {
	Service     Service
	ImplicitTLS bool
	ProxyFrom   []netip.Prefix // proxies that send a PROXY header
	// Plaintext reports whether a client with this address may log in without TLS.
	Plaintext func(netip.Addr) bool
}

// Serve accepts clients from ln until ctx ends or Shutdown is called. The connections continue until
// Shutdown. Serve returns an error if ln fails earlier.
func (s *Server) Serve(ctx context.Context, ln net.Listener, o ListenerOptions) error {
	return s.frontend.Serve(ctx, ln, frontend.Listener{
		Protocol:    string(o.Service),
		ImplicitTLS: o.ImplicitTLS,
		ProxyFrom:   o.ProxyFrom,
		Open:        func(conn *clientconn.Conn) frontend.Client { return s.open(conn, &o) },
	})
}

// Shutdown ends all connections, each as soon as it is idle. If ctx ends first, it closes them.
func (s *Server) Shutdown(ctx context.Context) error {
	err := s.frontend.Shutdown(ctx)
	s.stop()
	s.asking.Wait()
	return err
}

// greeting returns the operator's text for new clients, or else fallback.
func (s *Server) greeting(fallback string) string {
	if s.o.Greeting == nil {
		return fallback
	}
	return cmp.Or(s.o.Greeting(), fallback)
}
