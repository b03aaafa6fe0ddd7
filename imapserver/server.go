package imapserver

import (
	"context"
	"crypto/rand"
	"errors"
	"hash/maphash"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/imapserver/internal/sorting"
	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/network/park"
	"github.com/starling-mail/starling/internal/telemetry/errorlog"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// A Server serves IMAP clients. One process may run several Servers.
type Server struct {
	opts         Options
	settings     atomic.Pointer[Settings]
	policy       atomic.Pointer[policy]
	lot          *park.Lot
	frontend     *frontend.Frontend
	counters     *counters
	slow         slowCommands
	logLimiter   loglimit.Lines
	refusals     *errorlog.History
	badCommands  badCommands
	opened       openedMailboxes
	userChanges  *userChanges
	marks        userMarks
	seed         maphash.Seed
	name         string        // random; all login IDs begin with it
	logins       atomic.Uint64 // number of the last login
	agents       atomic.Bool   // an administrator has logged in for a user
	bridged      atomic.Bool   // a bridged user has logged in, see conn.bridged
	bufferPool   sync.Pool     // of *connBuffers
	prefetchPool sync.Pool     // of *bytes.Buffer, see sectionWriter.prefetch
	relaySteps   sync.Pool     // of *relayStep
	bodies       bodyCache
	partIndexes  lru.Expiring[partKey, *message.PartIndex]
	downloads    downloadSet
	guests       guests // connections that have selected mailboxes of other users
	followers    guests // connections that follow mailboxes by NOTIFY: new rights may concern them
	deflate      *clientconn.Deflate
	sorted       sorting.Cache
	sampled      sampleCache
	sorting      sortQueue
	workers      searchWorkers
	// appending is the memory of messages that are waiting for the others of their APPEND.
	appending atomic.Int64

	// commands is the context of all commands. It ends when Shutdown has waited long enough;
	// closing ends when Shutdown begins.
	commands, closing       context.Context
	endCommands, beginClose context.CancelFunc

	serving sync.WaitGroup // goroutines that work for connections
}

// deflateLevel is a compromise between CPU time and size.
const deflateLevel = 5

// New creates a Server. Serve starts it, Shutdown releases its resources.
func New(o Options) (*Server, error) {
	deflate, err := clientconn.NewDeflate(deflateLevel)
	if err != nil {
		return nil, err
	}
	s := &Server{
		opts:        o,
		lot:         park.NewLot(0),
		counters:    newCounters(),
		deflate:     deflate,
		userChanges: newUserChanges(),
		partIndexes: lru.Expiring[partKey, *message.PartIndex]{Life: partIndexLife, Max: maxPartIndexes},
		seed:        maphash.MakeSeed(),
		name:        strings.ToLower(rand.Text()[:6]),
	}
	s.refusals = errorlog.New(o.Log)
	s.commands, s.endCommands = context.WithCancel(context.Background())
	s.frontend = frontend.New(o.Doors, frontend.Options{
		Public:   true,
		Files:    1,
		LimitKey: "imap.max_connections",
		Abort:    s.endCommands,
		Log:      o.Log,
	})
	s.closing, s.beginClose = context.WithCancel(s.commands)
	s.SetSettings(o.Settings)
	s.SetPolicy(Policy{})
	if o.Suspects == nil {
		s.opts.Suspects = new(suspects.Set)
	}
	if o.Sharing == nil {
		s.opts.Lacks |= mailstore.Sharing
	} else {
		o.Sharing.OnChange(s.guests.wake)
		o.Sharing.OnChange(s.followers.wake)
	}
	return s, nil
}

// SetSettings replaces the limits and times for later connections and commands. KeepAlive and
// Autologout also apply to clients that wait.
func (s *Server) SetSettings(new Settings) {
	old := s.settings.Swap(&new)
	if old != nil && (old.KeepAlive != new.KeepAlive || old.Autologout != new.Autologout) {
		for _, c := range s.chosen(Selection{}) {
			c.spot.Wake() // it parks again, with a new deadline
		}
	}
	s.frontend.SetLimits(frontend.Limits{
		Connections:  new.MaxConnections,
		LoginTimeout: new.LoginTimeout,
		WriteTimeout: min(new.WriteTimeout, new.LoginTimeout), // until the login
	})
	s.frontend.Set().SetLimits(new.MaxPerAddress, new.MaxPerUser)
}

// SetRoom sets how many client connections the process has file descriptors for, besides its other
// files. The Server keeps to this limit as well as to MaxConnections; 0 means no such limit.
func (s *Server) SetRoom(connections int) { s.frontend.Set().SetFiles(connections) }

// Serve accepts clients from ln until ctx ends or Shutdown is called. Then it closes ln and returns
// nil. The connections continue until Shutdown.
func (s *Server) Serve(ctx context.Context, ln net.Listener, lo ListenerOptions) error {
	defer ln.Close()
	if lo.ImplicitTLS && s.opts.TLS == nil {
		return errors.New("imapserver: a listener with implicit TLS needs a certificate")
	}
	return s.frontend.Serve(ctx, ln, frontend.Listener{
		Protocol:    "imap",
		ImplicitTLS: lo.ImplicitTLS,
		ProxyFrom:   lo.ProxyFrom,
		Open:        func(st *clientconn.Conn) frontend.Client { return s.open(st, &lo) },
	})
}

// Shutdown stops accepting, sends BYE to every client as soon as it is idle, and returns nil when all
// connections have ended. If ctx ends first, some clients do not read, or their commands do not end. Then
// Shutdown closes the remaining connections and returns the error of ctx. If ctx has no deadline,
// writes get 30 seconds and other commands 5.
func (s *Server) Shutdown(ctx context.Context) error {
	s.beginClose()
	err := s.frontend.Shutdown(ctx)
	s.serving.Wait()
	s.downloads.closeAll()
	s.lot.Close()
	return err
}

// DrainOptions set the pace at which clients are disconnected.
type DrainOptions struct {
	Group int           // connections that get BYE at the same time, at least 1
	Every time.Duration // between groups, more than 0
}

// Drain sends BYE to all clients, group by group, so that they do not all reach the other nodes at
// the same time. Parked connections come first, then connections with a command in progress, each
// when it has become idle. After each group and at the end, Drain calls the function report with
// the number of remaining connections. Drain returns nil when none are left, or the error of ctx.
//
// Drain does not stop Serve from accepting new clients, and disconnects these too. So end Serve
// first. When ctx ends, the connections of earlier groups still end.
func (s *Server) Drain(ctx context.Context, o DrainOptions, report func(left int)) error {
	return s.frontend.Set().Drain(ctx, o.Group, o.Every, report)
}
