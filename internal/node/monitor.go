package node

import (
	"context"
	"fmt"
	"net"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/admin/monitor"
	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/config"
)

// serveMonitor begins to answer health checks, if that is configured and has not begun yet. It does
// not need the open store.
func (s *Server) serveMonitor(ctx context.Context, c config.Admin, log zerolog.Logger) error {
	if c.Listen == "" || s.monitor != nil {
		return nil
	}
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("admin.listen: %w", err)
	}
	s.monitor = monitor.NewStarting(monitor.Options{
		State:          s.state,
		Store:          func(ctx context.Context) error { return s.store.Ready(ctx) },
		Log:            log,
		Trusted:        c.Trusted,
		Pprof:          c.Pprof,
		MaxConnections: c.MaxConnections,
		Timeout:        c.Timeout,
		ProbeTimeout:   c.ProbeTimeout,
		ProbeLife:      c.ProbeLife,
	})
	s.monitoring.Go(func() { s.monitor.Serve(ln) }) // only closing ends it
	line := log.Info()
	if !c.Private() {
		line = log.Warn().Str("warning", "not a loopback address: there is no password and no TLS, and all addresses in admin.trusted can read health checks and metrics")
	}
	line.Stringer("address", ln.Addr()).Bool("pprof", c.Pprof).Msg("admin is listening")
	return nil
}

func (s *Server) closeMonitor(ctx context.Context) error {
	if s.monitor == nil {
		return nil
	}
	defer s.monitoring.Wait()
	return s.monitor.Close(ctx)
}

// sources returns the functions that provide the metrics.
func (s *Server) sources() monitor.Sources {
	out := monitor.Sources{
		Version:  Version,
		IMAP:     s.imap.Stats,
		LMTP:     s.lmtp.Stats,
		Auth:     s.auth.Stats,
		Bus:      s.bus.Stats,
		Trackers: s.trackers.Stats,

		Certificates: s.certificateMetrics,

		Store:   s.local.Stats,
		Backup:  s.local.BackupState,
		Trouble: s.local.Trouble,
	}
	if b, ok := s.local.(interface{ Blobs() blob.Stats }); ok {
		out.Blobs = b.Blobs
	}
	if s.member != nil {
		out.Cluster = s.member.Stats
	}
	if s.Node.sources != nil {
		out.AuthSources = s.Node.sources.Stats
	}
	if s.upstreams != nil {
		out.Upstreams, out.Servers = s.upstreams.Stats, s.serverMetrics
		out.Voters = func() map[string]bool {
			voters := s.director.Health().Voters
			delete(voters, "") // the only voter of a node without a cluster
			return voters
		}
		out.Hint, out.Watches = s.hint, func() monitor.Watches { return monitor.Watches(s.events.watches.Stats()) }
		out.Differences = func() int { return len(s.director.Health().Differences) }
	}
	if s.relay != nil {
		out.Relay = s.relay.Stats
	}
	if s.admin.Push != nil {
		out.Push = s.admin.Push.Stats
	}
	if s.search != nil {
		out.Search = s.search.stats
	}
	if s.events != nil {
		out.Durable = s.events.runner.Stats
		out.Groups = groupStates(s.store.GroupSources(), s.config.Load().Admin.ProbeTimeout)
	}
	return out
}

// state returns the reason why load balancers should not send clients to this node, or "" if there
// is none.
func (s *Server) state() string {
	switch {
	case s.stopping.Load():
		return "stopping"
	case s.drainer.draining.Load():
		return "draining"
	case s.member != nil && !s.member.Joined():
		return "joining the cluster"
	}
	return s.directorState()
}
