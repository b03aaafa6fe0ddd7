package node

import (
	"context"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
)

// A node with backends serves their users without its store. So it stays ready if the store is down for
// all nodes. A node that hears from no other one may be cut off itself, and is not ready.

// A storeUse is the reply to nodemsg.Store.
type storeUse string

const (
	storeUnknown storeUse = "" // the node has no store, takes no clients, or has not answered
	storeWorks   storeUse = "works"
	storeFails   storeUse = "fails"
)

// storeUseTimeout limits a node's test of the store for another node. It is well below isolationTimeout.
const storeUseTimeout = 2 * time.Second

// servesInOutage reports whether this node stays ready although its store fails.
func (s *Server) servesInOutage(ctx context.Context) bool {
	if len(s.config.Load().Upstreams) == 0 {
		return false
	}
	if s.member == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, isolationTimeout)
	defer cancel()
	peers := s.member.Peers()
	return confirmsOutage(nodemsg.AskAll(peers.Others(), func(node string) storeUse {
		reply, err := peers.Ask(ctx, node, []byte{nodemsg.Store})
		if err != nil {
			return storeUnknown
		}
		return storeUse(reply)
	}))
}

// confirmsOutage reports whether the store fails for another node, and works for none that takes clients.
func confirmsOutage(replies []storeUse) bool {
	return slices.Contains(replies, storeFails) && !slices.Contains(replies, storeWorks)
}

// storeUse answers nodemsg.Store.
func (s *Server) storeUse(ctx context.Context) storeUse {
	if !s.hasDatabase() {
		return storeUnknown
	}
	ctx, cancel := context.WithTimeout(ctx, storeUseTimeout)
	defer cancel()
	if err := s.local.Ready(ctx); err != nil {
		return storeFails
	}
	if s.config.Load().Cluster.Witness || s.state() != "" {
		return storeUnknown
	}
	return storeWorks
}
