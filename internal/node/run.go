package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/balance"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

// Run serves clients until stop ends or a listener fails. Then it shuts down cleanly, and returns
// the cause, or nil if stop was cancelled. Each signal from hangup reloads the configuration; hangup
// may be nil.
func (s *Server) Run(stop context.Context, hangup <-chan os.Signal) error {
	// stop only asks for the shutdown. Clients and tasks run in ctx, which ends later, after the drain.
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(stop))
	defer cancel(nil)
	running := &tasks{fail: cancel}

	s.serveServiceListeners(ctx, running)
	// The drainer owns the listeners of mail clients, because a drain closes them, and they may be
	// opened again. It calls serveClients for each one.
	s.drainer.ServeListeners(ctx, s.clientListeners(), cancel)
	control := s.serveControl(ctx, running)
	s.startBackgroundTasks(ctx, running)

	s.monitor.started(s.metricSources()) // for health checks and metrics
	notifySystemd("READY=1")
	s.log.Info().Str("version", ProgramVersion()).Msg("serving")

	for ctx.Err() == nil {
		select {
		case <-hangup:
			s.reload()
		case result := <-s.reloads.queue:
			s.reload()
			result <- s.reloadResult()
		case <-stop.Done():
			s.reloads.close()
			s.drainer.BeforeStop() // waits for the drain, at most server.drain_on_stop
			s.storeListeners()
			cancel(context.Cause(stop))
		case <-ctx.Done():
		}
	}

	s.reloads.close()
	s.shutDown(control, running)
	cause := context.Cause(ctx)
	if errors.Is(cause, context.Canceled) {
		return nil
	}
	return cause
}

// tasks are the goroutines of Run.
type tasks struct {
	sync.WaitGroup
	fail context.CancelCauseFunc // stops the server
}

// serve runs f in a goroutine. An error of f stops the server.
func (t *tasks) serve(f func() error) {
	t.Go(func() {
		if err := f(); err != nil {
			t.fail(err)
		}
	})
}

// serveServiceListeners serves the listeners that are not for mail clients. They stay open during a
// drain.
func (s *Server) serveServiceListeners(ctx context.Context, running *tasks) {
	sasl := s.newSASL(s.config.Load())
	for _, l := range s.listeners {
		switch l.Protocol {
		case config.ProtocolLMTP:
			running.serve(func() error { return s.lmtp.Serve(ctx, l) })
		case config.ProtocolSASL:
			running.serve(func() error { return sasl.Serve(ctx, l) })
		case protocolAutoconfig:
			running.serve(func() error { return s.serveAutoconfig(ctx, l) })
		case protocolAPI:
			running.serve(func() error { return s.serveAPI(ctx, l) })
		case ProtocolConsole:
			running.serve(func() error { return s.serveConsole(ctx, l) })
		default:
			continue
		}
		s.log.Info().Str("protocol", l.Protocol).Str("address", l.Address).Msg("listening")
	}
}

// serveClients serves the mail clients of a listener.
func (s *Server) serveClients(ctx context.Context, l listener) error {
	if !isIMAP(l.Listen) {
		return s.servePassthrough(ctx, l)
	}
	return s.imap.Serve(ctx, l, imapserver.ListenerOptions{
		ImplicitTLS:   l.Protocol == config.ProtocolIMAPS,
		ProxyFrom:     l.ProxyFrom,
		PlaintextAuth: plaintextAuth(s.config.Load()),
	})
}

// serveControl answers the subcommands on the control socket, until the result is shut down.
func (s *Server) serveControl(ctx context.Context, running *tasks) *http.Server {
	control := &http.Server{
		Handler:     admin.LogCommands(admin.NewHandler(s.admin), s.log),
		ConnContext: admin.CallerContext,
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	running.serve(func() error {
		err := control.Serve(s.control)
		if errors.Is(err, http.ErrServerClosed) {
			return nil
		}
		return err
	})
	return control
}

// startBackgroundTasks starts the periodic work, which ends with ctx.
func (s *Server) startBackgroundTasks(ctx context.Context, running *tasks) {
	running.Go(func() { trimMemory(ctx) })
	running.Go(func() { s.limitGarbage(ctx) })
	running.Go(func() { s.followStatus(ctx) })
	running.Go(func() { s.examineFailures(ctx) })
	running.Go(func() { s.frontends.EndDeadClients(ctx) })
	running.Go(func() { s.expungeOld(ctx) })
	running.Go(func() { s.pruneFilterHistory(ctx) })
	running.Go(func() { s.serveACME(ctx) })
	running.Go(func() { s.watchCertificates(ctx) })
	running.Go(func() { watchRenewals(ctx, s.renewals) })

	c := s.config.Load()
	if lacksIMAP(c) {
		s.log.Warn().Str("warning", noIMAPWarning).Msg("no IMAP listener is configured")
	}
	running.Go(func() { s.loginMemory.Keep(ctx, s.addressFile, s.log) })
	if s.member != nil && !c.Cluster.Witness {
		running.Go(func() { s.loginMemory.Share(ctx, s.member.Peers(), s.log) })
		running.Go(func() { balance.Keep(ctx, s.connections, s.continuousRate, s.log) })
	}
}

// shutDown ends all connections and tasks side by side. The tasks need no limit: their context has
// ended already.
func (s *Server) shutDown(control *http.Server, running *tasks) {
	s.stopping.Store(true)
	s.limitListeners()
	notifySystemd("STOPPING=1")
	s.log.Info().Msg("stopping")
	settings := s.config.Load().Server
	grace, cancel := context.WithTimeout(context.Background(), settings.ShutdownTimeout)
	defer cancel()
	limit := context.Background() // the planned end has its own
	if settings.ShutdownLimit > 0 {
		limit = grace
	}

	running.Go(func() { s.shutDownControl(grace, limit, control) })
	running.Go(func() {
		if err := s.runner.handOver(grace); err != nil {
			s.logUnhandledEvents(err)
		}
	})
	s.drainer.CloseListeners()
	s.shutDownClients(limit, running)
	running.Wait() // also for the planned end of LMTP

	// No other node can send the events of the last clients.
	err := s.finishGroups(limit)
	if err != nil && limit.Err() == nil { // after the limit, even idle groups return an error
		s.logUnhandledEvents(err)
	}
	s.logUnsentEvents(context.Background())

	// Only now, so that health checks report the shutdown until the last client has gone.
	last, cancelLast := context.WithTimeout(limit, settings.ShutdownTimeout)
	defer cancelLast()
	if err := s.monitor.close(last); err != nil {
		s.log.Warn().Err(err).Msg("the admin listener did not stop in time")
	}
}

// shutDownControl waits for the running subcommands until grace ends. An "imapd deliver" whose mail a backend is
// storing may take until limit ends, because its MTA would repeat the mail.
func (s *Server) shutDownControl(grace, limit context.Context, control *http.Server) {
	defer control.Close()
	if err := control.Shutdown(grace); err == nil {
		return
	}
	s.lmtp.AwaitDeliveries(limit)
	lastAnswers, cancel := context.WithTimeout(limit, ending.GoodbyeTime)
	defer cancel()
	control.Shutdown(lastAnswers) // Close ends the rest
}

func (s *Server) logUnhandledEvents(err error) {
	s.log.Warn().Err(err).Msg("some events were not handled in time, and will be repeated")
}

// shutDownClients waits for the planned end of the IMAP clients, and for the events of their writes. The
// passthrough stops as one of the tasks.
func (s *Server) shutDownClients(limit context.Context, running *tasks) {
	events, cancel := context.WithTimeout(limit, s.config.Load().Server.GracePeriod)
	defer cancel()
	running.Go(func() {
		if err := s.passthrough.Shutdown(limit); err != nil {
			s.log.Warn().Err(err).Msg("some relayed clients did not finish in time")
		}
	})
	if err := s.shutDownIMAP(limit); err != nil {
		s.log.Warn().Err(err).Msg("some clients did not disconnect in time")
	}
	if s.upstreams != nil {
		s.upstreams.AwaitEvents(events)
	}
}
