package node

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/migration/coordinator"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// newCoordinator returns the coordinator of migrations.
func (s *Server) newCoordinator() *coordinator.Coordinator {
	return coordinator.New(coordinator.Options{
		Config:   s.config.Load,
		Names:    s.names,
		Log:      s.log,
		Cluster:  migrationCluster{s.clusterStage},
		Clients:  migrationClients{s},
		Servers:  s.newServers(),
		Proxy:    s.proxy,
		Director: s.director,
		Gate:     s.gate,
		Notes:    s.notes,
		Audit:    s.audit,
		Store:    s.local,
		Accounts: s.accounts,
		Sources:  s.sources,
	})
}

// migrationCluster implements coordinator.Cluster.
type migrationCluster struct{ stage *clusterStage }

func (c migrationCluster) Others() []string { return c.stage.otherNodes() }

func (c migrationCluster) Absent() []string {
	if c.stage.member == nil {
		return nil
	}
	return append(c.stage.absentNodes(), c.stage.member.Missing()...)
}

func (c migrationCluster) Ask(ctx context.Context, node string, request []byte) ([]byte, error) {
	return c.stage.member.Ask(ctx, node, request)
}

// migrationClients implements coordinator.Clients.
type migrationClients struct{ server *Server }

func (c migrationClients) EndSession(session gate.Session, plan *ending.Plan) {
	c.server.imap.EndBy(plan, func(_ string, account mailbox.AccountID) bool { return account == session.Account })
	c.server.endStorageSessions(session.Account, plan)
	c.server.watches.LogOut(session.Account)
}

func (c migrationClients) EndSubmissions(names []string) {
	c.server.passthrough.LogOut(func(s *passthrough.Session) bool {
		return s.Service == passthrough.Submission && slices.Contains(names, s.User) && c.server.proxy.Displaced(s)
	})
}

func (c migrationClients) CloseAccount(account mailbox.AccountID) {
	c.server.upstreams.Revoke(account, gate.ErrPaused)
	c.server.watches.LogOut(account)
}

func (c migrationClients) Disconnect(ctx context.Context, user string) error {
	return c.server.connections.LogOut(ctx, user)
}
