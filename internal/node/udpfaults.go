package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/telemetry/datagrams"
)

// udpFaults compares the datagrams of this node with those of the members without a stream, since
// failed probes alone do not show the cause. It asks only members with a sign of loss.
func (s *Server) udpFaults(unlinked []cluster.Member, stats *cluster.Stats) []status.UDPFault {
	losesBroadcasts := s.status.lostBroadcasts.grewLately(stats.GossipMissed)
	members := slices.DeleteFunc(unlinked, func(m cluster.Member) bool {
		return !losesBroadcasts && !slices.Contains(stats.WithoutUDP, m.Name)
	})
	ctx, cancel := context.WithTimeout(context.Background(), factsWait)
	defer cancel()
	return nodemsg.AskAll(members, func(m cluster.Member) status.UDPFault {
		request := connections.Request{Action: connections.CountDatagrams, Node: s.member.Peers().Self()}
		reply, _ := s.connections.AskNode(ctx, m.Name, request) // an error leaves Datagrams nil
		return status.UDPFault{
			Peer:       m.Name,
			ProbesFail: slices.Contains(stats.WithoutUDP, m.Name),
			Loss:       datagrams.Compare(s.member.Datagrams(m.Gossip), reply.Datagrams),
		}
	})
}

// A growingCounter remembers when a counter last grew. The zero value is ready.
type growingCounter struct {
	mu    sync.Mutex
	value uint64
	grew  time.Time
}

// grewLately takes the present value, and reports whether it has grown within a minute.
func (c *growingCounter) grewLately(value uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if value > c.value {
		c.value = value
		c.grew = time.Now()
	}
	return time.Since(c.grew) < time.Minute
}

// answerDatagrams answers connections.CountDatagrams.
func (s *Server) answerDatagrams(node string) (reply connections.Reply) {
	if s.member == nil {
		return reply
	}
	for _, m := range s.member.Members() {
		if m.Name == node {
			reply.Datagrams = new(s.member.Datagrams(m.Gossip))
		}
	}
	return reply
}
