package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/peers/balance"
)

// A nodeLoad is one node's part of balance.Loads.
type nodeLoad struct {
	Serves     bool `json:"serves"` // it listens for IMAP clients, and is ready
	Clients    int  `json:"clients"`
	Busy       bool `json:"busy"`
	Continuous bool `json:"continuous"`
}

// release lets up to n idle clients go, and describes the load of this node. It releases clients at
// most once in a round, so that two commands do not double the rate.
func (s *connections) release(n int) (out connectionsReply) {
	c := s.config.Load()
	stats := s.imap.Stats()
	last := s.released.Load()
	releasedThisRound := last != nil && time.Since(*last) < balance.Round
	out.Load = nodeLoad{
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

// Loads implements balance.Cluster. Nodes that do not answer, such as older ones, do not count.
func (s *connections) Loads(ctx context.Context) balance.Loads {
	loads := map[string]nodeLoad{}
	s.each(ctx, connectionsRequest{Action: releaseClients}, func(node string, r connectionsReply) {
		loads[node] = r.Load
	})

	// Backwards, so that the first of the continuous nodes by name sets Leads last.
	all := balance.Loads{Clients: map[string]int{}}
	for _, m := range slices.Backward(s.member.Members()) {
		l := loads[m.Name]
		all.Busy = all.Busy || l.Busy
		if l.Serves && !m.Draining {
			all.Clients[m.Name] = l.Clients
		}
		if l.Continuous {
			all.Leads = m.Self
		}
	}
	return all
}

// Release implements balance.Cluster.
func (s *connections) Release(ctx context.Context, node string, n int) int {
	reply, _ := s.askNode(ctx, node, connectionsRequest{Action: releaseClients, Release: n}) // Loads logs silent nodes
	return reply.Ended
}

// Rebalance carries out admin.Rebalance.
func (s *connections) Rebalance(ctx context.Context, rate int, report func(admin.RebalanceStep)) error {
	rate = cmp.Or(rate, s.config.Load().Cluster.RebalanceRate)
	return balance.Run(ctx, s, rate, func(l balance.Loads, released int) {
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
