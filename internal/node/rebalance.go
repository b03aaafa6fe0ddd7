package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/balance"
)

// release lets up to n idle clients go, and describes the load of this node. It releases clients at
// most once in a round, so that two commands do not double the rate.
func (s *Server) release(n int) (out connections.Reply) {
	c := s.config.Load()
	stats := s.imap.Stats()
	last := s.released.Load()
	releasedThisRound := last != nil && time.Since(*last) < balance.Round
	out.Load = connections.NodeLoad{
		Serves:     !c.Cluster.Witness && slices.ContainsFunc(c.Listen, isIMAP) && s.state() == "",
		Clients:    int(stats.Authenticated + stats.Selected + stats.Idle),
		Busy:       s.frontends.Drains.Load() > 0 || releasedThisRound,
		Continuous: c.Cluster.Rebalance && !c.Cluster.Witness,
	}
	if n <= 0 || out.Load.Busy {
		return out
	}
	first := s.released.CompareAndSwap(last, new(time.Now())) // of requests that arrive together
	if first {
		out.Ended = s.imap.Release(n)
	}
	return out
}

func isIMAP(l config.Listen) bool {
	return l.Protocol == config.ProtocolIMAP || l.Protocol == config.ProtocolIMAPS
}

// Rebalance carries out admin.Rebalance.
func (c adminClients) Rebalance(ctx context.Context, rate int, report func(admin.RebalanceStep)) error {
	rate = cmp.Or(rate, c.server.config.Load().Cluster.RebalanceRate)
	return balance.Run(ctx, c.Cluster, rate, func(l balance.Loads, released int) {
		report(admin.RebalanceStep{Clients: l.Clients, Released: released})
	})
}

// continuousRate returns the rate of continuous rebalancing, or 0 if it is off.
func (n *Node) continuousRate() int {
	c := n.config.Load()
	if !c.Cluster.Rebalance {
		return 0
	}
	return c.Cluster.RebalanceRate
}
