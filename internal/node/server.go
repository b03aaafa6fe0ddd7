package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/acme"
	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/admin/monitor"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/imapserver/stream"
	"github.com/starling-mail/starling/internal/relay"
	"github.com/starling-mail/starling/tracker"
)

// prepare makes a server of the open node: the node joins its cluster and opens all listeners, but
// does not serve clients yet. If prepare fails, it closes the node.
func (s *Server) prepare(ctx context.Context, c *config.Config) (err error) {
	n := s.Node
	if err := n.join(ctx, c); err != nil {
		return errors.Join(err, n.close(ctx))
	}
	if err := n.serveEvents(c); err != nil {
		return errors.Join(err, n.close(ctx))
	}
	if err := n.serveSearch(c); err != nil {
		return errors.Join(err, n.close(ctx))
	}
	n.admin.ParseKeys = parseKeys(n.local, n.search.searcher())
	if s.imap, s.trackers, err = n.newIMAP(c, s.certs); err != nil {
		return errors.Join(err, n.close(ctx))
	}
	if s.director != nil {
		s.director.WatchDraining(func() bool { return s.stopping.Load() || s.drainer.draining.Load() })
	}
	if err := s.listen(ctx, c); err != nil {
		return errors.Join(err, s.Close())
	}
	room := connectionRoom(c.Server.ReservedFiles)
	warnOfRoom(n.log, room, c.IMAP.MaxConnections)
	s.imap.SetRoom(room)
	return nil
}

// A Server is a node with its listeners.
type Server struct {
	*Node
	setLevel func(string)         // changes the level of the log
	file     string               // path of the configuration
	certs    *stream.Certificates // nil without TLS
	imap     *imapserver.Server
	trackers *tracker.Set
	relay    *relay.Server // for other protocols than IMAP

	listeners  []listener
	control    net.Listener
	monitor    *monitor.Server // nil if not configured
	monitoring sync.WaitGroup
	renewals   []*renewal
	drainer    drainer
	keys       keyring
	acme       *acme.Manager // nil if not configured
	reloading  sync.Mutex    // held while certs are reloaded
	stopping   atomic.Bool
	shut       bool // the IMAP server has been shut down
}

type listener struct {
	net.Listener
	config.Listen
}

// listen opens all listeners. The error describes every listener that failed.
func (s *Server) listen(ctx context.Context, c *config.Config) (err error) {
	if s.control, err = admin.Listen(c.Server.ControlSocket); err != nil {
		return err
	}
	s.relay = s.newRelay(c)
	faults := []error{s.serveMonitor(ctx, c.Admin, s.log), s.listenHTTP(ctx, protocolAutoconfig, c.Autoconfig.Listen), s.newACME(c)}
	for _, l := range c.Listen {
		ln, err := listenOn(ctx, l)
		if err != nil {
			faults = append(faults, listenFault(l, err))
			continue
		}
		if network, address := l.Network(); network != "unix" && strings.HasSuffix(address, ":0") {
			l.Address = ln.Addr().String() // so that the port stays the same after a drain
		}
		s.listeners = append(s.listeners, listener{ln, l})
	}
	s.connections().description.Store(new(s.describe)) // also without a console here: other nodes ask for it
	return errors.Join(append(faults, s.listenHTTP(ctx, ProtocolConsole, c.Console.Listen))...)
}

// Run serves clients until stop ends or a listener fails. Then it shuts down cleanly. Each signal
// from hangup reloads the configuration; hangup may be nil.
func (s *Server) Run(stop context.Context, hangup <-chan os.Signal) error {
	ctx, fail := context.WithCancelCause(context.WithoutCancel(stop))
	defer fail(nil)

	var serving sync.WaitGroup
	serve := func(f func() error) {
		serving.Go(func() {
			if err := f(); err != nil {
				fail(err)
			}
		})
	}
	sasl := s.newSASL(s.config.Load())
	for _, l := range s.listeners {
		switch l.Protocol {
		case config.ProtocolLMTP:
			serve(func() error { return s.lmtp.Serve(ctx, l) })
		case config.ProtocolSASL:
			serve(func() error { return sasl.Serve(ctx, l) })
		case protocolAutoconfig:
			serve(func() error { return s.serveAutoconfig(ctx, l) })
		case ProtocolConsole:
			serve(func() error { return s.serveConsole(ctx, l) })
		default:
			continue // the drainer serves mail clients
		}
		s.log.Info().Str("protocol", l.Protocol).Str("address", l.Address).Msg("listening")
	}
	s.drainer.begin(ctx, fail, s)
	s.keys.server = s
	s.admin.Running = &running{&s.drainer, &s.keys}
	control := &http.Server{
		Handler:     admin.LogCommands(admin.NewHandler(s.admin), s.log),
		ConnContext: admin.CallerContext,
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	serve(func() error {
		if err := control.Serve(s.control); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	serving.Go(func() { trim(ctx) })
	serving.Go(func() { s.helpPeers(ctx) })
	serving.Go(func() { s.expungeOld(ctx) })
	serving.Go(func() { s.serveACME(ctx) })
	serving.Go(func() { s.watchCertificates(ctx) })
	serving.Go(func() { watchRenewals(ctx, s.renewals) })
	if s.monitor != nil {
		s.monitor.Started(s.sources())
	}
	notify("READY=1")
	s.log.Info().Str("version", Version).Msg("serving")
	for ctx.Err() == nil {
		select {
		case <-hangup:
			s.reload()
		case <-stop.Done():
			s.drainer.beforeStop()
			fail(context.Cause(stop))
		case <-ctx.Done():
		}
	}
	s.stopping.Store(true)
	notify("STOPPING=1")
	s.log.Info().Msg("stopping")
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.config.Load().Server.ShutdownTimeout)
	defer cancel()
	serving.Go(func() {
		if err := control.Shutdown(grace); err != nil {
			control.Close()
		}
	})
	serving.Go(func() {
		if err := s.events.close(grace); err != nil {
			s.log.Warn().Err(err).Msg("some events were not handled in time, and will be repeated")
		}
	})
	s.shut = true
	s.drainer.end()
	serving.Go(func() {
		if err := s.relay.Shutdown(grace); err != nil {
			s.log.Warn().Err(err).Msg("some relayed clients did not finish in time")
		}
	})
	if err := s.imap.Shutdown(grace); err != nil {
		s.log.Warn().Err(err).Msg("some clients did not disconnect in time")
	}
	serving.Wait()                                // LMTP has its own grace period for mail being delivered
	if err := s.closeMonitor(grace); err != nil { // last, as it reports that the node is stopping
		s.log.Warn().Err(err).Msg("the admin listener did not stop in time")
	}
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// serveClients serves the mail clients of a listener.
func (s *Server) serveClients(ctx context.Context, l listener) error {
	if l.Protocol != config.ProtocolIMAP && l.Protocol != config.ProtocolIMAPS {
		return s.serveRelayed(ctx, l)
	}
	return s.imap.Serve(ctx, l, imapserver.ListenerOptions{
		ImplicitTLS:   l.Protocol == config.ProtocolIMAPS,
		ProxyFrom:     l.ProxyFrom,
		PlaintextAuth: plaintextAuth(s.config.Load()),
	})
}

// Close closes the node and everything that it uses. Call it after run has returned, or instead of
// run.
func (s *Server) Close() error {
	errs := mapped(s.listeners, func(l listener) error { return l.Listener.Close() })
	if s.control != nil {
		errs = append(errs, s.control.Close())
	}
	errs = slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, net.ErrClosed) })
	grace, cancel := context.WithTimeout(context.Background(), s.config.Load().Server.ShutdownTimeout)
	defer cancel()
	errs = append(errs, s.closeMonitor(grace)) // needed if run was not called
	if !s.shut {
		errs = append(errs, s.imap.Shutdown(grace))
	}
	s.trackers.Close()
	errs = append(errs, s.Node.close(grace))
	s.log.Info().Msg("stopped")
	return errors.Join(errs...)
}
