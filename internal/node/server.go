package node

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/admin/console"
	"github.com/starling-mail/starling/internal/admin/drain"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/certificates/acme"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/migration/coordinator"
)

// A Server is a node with its listeners, and the operations of administrators.
type Server struct {
	*Node
	file     string       // path of the configuration
	setLevel func(string) // changes the level of the log

	usesFDStore bool // see Options.UseFDStore

	// For Close: the parts that were opened up to the store, and after it.
	storeParts, laterParts closers

	admin       *admin.Service
	clients     *connections.Local   // the clients of this node
	connections *connections.Cluster // the clients of all nodes
	drainer     *drain.Drainer
	keys        *keyring
	reloads     *reloadRequests
	migrations  *coordinator.Coordinator

	// Set by listen.
	control   net.Listener // the control socket
	listeners []listener
	acme      *acme.Manager // nil unless it is configured

	console      atomic.Pointer[console.Server]     // nil until it serves
	operatorAuth atomic.Pointer[auth.Authenticator] // of console.admin_user; may be nil
	status       statusMonitor
	isolation    isolation
	monitor      *monitorListener
	renewals     []*renewal
	reloading    sync.Mutex                // held while the certificates are reloaded
	released     atomic.Pointer[time.Time] // when rebalancing last released clients
	stopping     atomic.Bool
}

type listener struct {
	net.Listener
	config.Listen
}

func newServer(n *Node, c *config.Config, o Options, monitor *monitorListener, renewals []*renewal) *Server {
	s := &Server{Node: n, file: o.File, setLevel: o.SetLevel, monitor: monitor, renewals: renewals}
	s.usesFDStore = o.UseFDStore
	s.clients = n.newLocalClients()
	s.connections = &connections.Cluster{Member: n.member, Absent: n.absentNodes, Here: s.answerHere, Log: n.log}
	s.drainer = s.newDrainer()
	s.reloads = newReloadRequests()
	s.keys = &keyring{server: s}
	s.migrations = s.newCoordinator()
	s.admin = s.newAdmin(c)
	if s.director != nil {
		s.director.WatchDraining(func() bool { return s.stopping.Load() || s.drainer.Draining() })
	}
	return s
}

// listen opens all listeners. The error describes every listener that failed.
func (s *Server) listen(ctx context.Context, c *config.Config, inherited inheritedListeners) error {
	control, err := admin.Listen(c.Server.ControlSocket)
	if err != nil {
		return err
	}
	s.control = control
	s.frontends.SetKeepAlive(c.IMAP.KeepAlive)
	s.frontends.SetGrace(c.Server.GracePeriod)
	s.frontends.Admission = admission.New()

	var faults []error
	faults = append(faults, s.monitor.listen(ctx, c.Admin))
	faults = append(faults, s.listenHTTP(ctx, protocolAutoconfig, c.Autoconfig.Listen))
	faults = append(faults, s.setUpACME(c)) // sets s.acme; Run opens its port
	for _, l := range c.Listen {
		faults = append(faults, s.listenMail(ctx, l, inherited))
	}
	faults = append(faults, s.listenHTTP(ctx, ProtocolConsole, c.Console.Listen))
	faults = append(faults, s.listenHTTP(ctx, protocolAPI, c.API.Listen))
	err = errors.Join(faults...)
	if err != nil {
		return err
	}

	room := connectionRoom(c.Server.ReservedFiles)
	warnOfRoom(s.log, room, c)
	s.imap.SetRoom(room)
	return nil
}

// listenMail opens the listener of one table [[listen]].
func (s *Server) listenMail(ctx context.Context, l config.Listen, inherited inheritedListeners) error {
	ln, err := inherited.listen(ctx, l)
	if err != nil {
		return listenFault(l, err)
	}
	network, address := l.Network()
	if network != "unix" && strings.HasSuffix(address, ":0") {
		l.Address = ln.Addr().String() // so that the port stays the same after a drain
	}
	s.listeners = append(s.listeners, listener{ln, l})
	return nil
}

// closeListeners closes the listeners that are still open: Run closes those that it has served.
func (s *Server) closeListeners(context.Context) error {
	var errs []error
	for _, l := range s.listeners {
		errs = append(errs, l.Listener.Close())
	}
	if s.control != nil {
		errs = append(errs, s.control.Close())
	}
	errs = slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, net.ErrClosed) })
	return errors.Join(errs...)
}

// Close closes everything that Start has opened, in reverse order. Call it after Run has returned,
// or instead of Run. The time limit, server.shutdown_timeout, begins anew.
func (s *Server) Close() error {
	limit := s.config.Load().Server.ShutdownTimeout
	s.limitListeners()
	s.proxy.StopChecks()
	s.eventListeners.ReleaseWrites() // no client is left to answer
	err := s.laterParts.close(limit)
	// No further events arrive now, and the listeners can still look up names in the store.
	s.eventListeners.Close()
	err = errors.Join(err, s.storeParts.close(limit))
	s.log.Info().Msg("stopped")
	return err
}

// Admin returns the operations of administrators on this node.
func (s *Server) Admin() *admin.Service { return s.admin }

// Member returns this node as a member of its cluster, or nil without a cluster.
func (s *Server) Member() *cluster.Node { return s.member }

// Addresses returns the address of the first listener for each protocol.
func (s *Server) Addresses() map[string]string {
	found := make(map[string]string)
	for _, l := range slices.Backward(s.listeners) { // earlier listeners overwrite later ones
		found[l.Protocol] = l.Addr().String()
	}
	return found
}
