package node

import (
	"context"
	"fmt"
	"net/netip"
	"sync"

	"github.com/starling-mail/starling/internal/admin/monitor"
	"github.com/starling-mail/starling/internal/config"
)

// A monitorListener answers health checks and requests for metrics on admin.listen.
type monitorListener struct {
	base    *base
	server  *monitor.Server // nil while it does not listen
	serving sync.WaitGroup
}

// listen begins to answer health checks, if that is configured and has not begun yet. Until started
// is called, the node counts as alive, but not as ready.
func (m *monitorListener) listen(ctx context.Context, c config.Admin) error {
	if c.Listen == "" || m.server != nil {
		return nil
	}
	ln, err := listenTCP(ctx, c.Listen)
	if err != nil {
		return fmt.Errorf("admin.listen: %w", err)
	}
	log := m.base.log
	m.server = monitor.NewStarting(monitor.Options{
		State:          func() string { return m.base.server.Load().state() },
		Store:          func(ctx context.Context) error { return m.base.server.Load().store.Ready(ctx) },
		ServesInOutage: func(ctx context.Context) bool { return m.base.server.Load().servesInOutage(ctx) },
		Log:            log,
		Trusted:        c.Trusted,
		Stages:         &m.base.frontends.Stages,
		Balancers:      balancers(m.base.config.Load()),
		Pprof:          c.Pprof,
		MaxConnections: c.MaxConnections,
		Timeout:        c.Timeout,
		ProbeTimeout:   c.ProbeTimeout,
		ProbeLife:      c.ProbeLife,
	})
	m.serving.Go(func() { m.server.Serve(ln) }) // only closing ends it
	line := log.Info()
	if !c.Private() {
		line = log.Warn().Str("warning", "not a loopback address: there is no password and no TLS, "+
			"and all addresses in admin.trusted can read health checks and metrics")
	}
	line.Stringer("address", ln.Addr()).Bool("pprof", c.Pprof).Msg("admin is listening")
	return nil
}

// balancers returns the addresses that the configuration names as load balancers.
func balancers(c *config.Config) (list []netip.Prefix) {
	for _, l := range c.Listen {
		list = append(list, l.ProxyFrom...)
	}
	return list
}

// started reports that the server runs.
func (m *monitorListener) started(metrics monitor.Sources) {
	if m.server != nil {
		m.server.Started(metrics)
	}
}

// close may be called more than once.
func (m *monitorListener) close(ctx context.Context) error {
	if m.server == nil {
		return nil
	}
	defer m.serving.Wait()
	return m.server.Close(ctx)
}

// metricSources returns the functions that provide the metrics.
func (s *Server) metricSources() monitor.Sources {
	out := monitor.Sources{
		Version:  ProgramVersion(),
		Status:   s.checkStatus,
		IMAP:     s.imap.Stats,
		LMTP:     s.lmtp.Stats,
		Auth:     s.auth.Stats,
		Bus:      s.eventListeners.BusStats,
		Trackers: s.trackers.Stats,
		Relay:    s.passthrough.Stats,
		Durable:  s.runner.Stats,
		Groups:   groupStates(s.store.GroupSources(), s.config.Load().Admin.ProbeTimeout),

		Certificates: s.certificateMetrics,

		Store:   s.local.Stats,
		Backup:  s.local.BackupState,
		Trouble: s.local.Trouble,
	}
	if s.hasDatabase() {
		out.Blobs = s.local.Blobs
	}
	if s.member != nil {
		out.Cluster = s.member.Stats
	}
	if s.sources != nil {
		out.AuthSources = s.sources.Stats
	}
	if s.upstreams != nil {
		out.Upstreams = s.upstreamStats
		out.Grants = s.grants.Stats
		out.Servers = s.serverMetrics
		out.Responses = s.backendResponses
		out.Voters = func() map[string]bool {
			voters := s.director.Health().Voters
			delete(voters, "") // the only voter of a node without a cluster
			return voters
		}
		out.Hint = s.hint
		out.Watches = func() monitor.Watches { return monitor.Watches(s.watches.Stats()) }
		out.Differences = func() int { return len(s.director.Health().Differences) }
	}
	if s.push != nil {
		out.Push = s.push.Stats
	}
	if s.search != nil {
		out.Search = s.search.stats
	}
	return out
}

// state returns the reason why load balancers should not send clients to this node, or "" if there
// is none.
func (s *Server) state() string {
	switch {
	case s.stopping.Load():
		return "stopping"
	case s.drainer.Draining():
		return "draining"
	case s.member != nil && !s.member.Joined():
		return "joining the cluster"
	}
	if why := s.directorState(); why != "" {
		return why
	}
	return s.backendState()
}
