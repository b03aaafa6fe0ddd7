package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/status"
)

// peerClocks has the last comparison of this node's clock with those of the other nodes.
type peerClocks struct {
	mu       sync.Mutex
	compared time.Time
	asked    []string // nodes
	clocks   []status.PeerClock
}

// compareClocks asks the other nodes for their time, unless it has just asked the same ones.
func (s *Server) compareClocks() {
	nodes := s.otherNodes()
	last := &s.status.peerClocks
	last.mu.Lock()
	isFresh := time.Since(last.compared) < status.Interval/2 && slices.Equal(nodes, last.asked)
	last.mu.Unlock()
	if isFresh {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), factsWait)
	defer cancel()
	clocks := slices.Concat(nodemsg.AskAll(nodes, func(node string) []status.PeerClock {
		asked := time.Now()
		reply, err := s.connections.AskNode(ctx, node, connections.Request{Action: connections.ReadClock})
		if err != nil {
			return nil
		}
		return []status.PeerClock{status.NewPeerClock(node, reply.Time, asked, time.Now())}
	})...)

	last.mu.Lock()
	defer last.mu.Unlock()
	last.compared = time.Now()
	last.asked = nodes
	last.clocks = clocks
}

func (s *Server) clockFacts() (f status.ClockFacts) {
	for _, c := range s.local.Cleaners() {
		if seen := c.LastSeenAhead(time.Now()); seen.After(f.LastSeenAhead) {
			f.LastSeenAhead = seen
		}
	}
	last := &s.status.peerClocks
	last.mu.Lock()
	defer last.mu.Unlock()
	f.Peers = last.clocks
	return f
}
