package cluster

import (
	"cmp"
	"sync"
	"time"
)

// isolationReminder is the interval at which the log repeats that a node is alone.
const isolationReminder = 5 * time.Minute

// An isolation records since when a node has been alone: it has not reached any node in its join
// list. Such a node looks healthy, because it serves clients and reads other nodes' changes from
// the feed. Only this record reveals a wrong key or a closed port.
type isolation struct {
	mu     sync.Mutex
	since  time.Time // zero: not alone
	logged time.Time
}

// alone reports whether this node knew no other member after its last attempt to join the other
// nodes.
func (s *isolation) alone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.since.IsZero()
}

// checkIsolation records the outcome of an attempt to join the other nodes: its last failure, or nil.
func (n *Node) checkIsolation(failure error) {
	s := &n.isolation
	s.mu.Lock()
	defer s.mu.Unlock()
	if failure == nil || len(n.members.all()) > 1 {
		if !s.since.IsZero() {
			n.log.Info().Stringer("after", time.Since(s.since).Round(time.Second)).
				Msg("another node of the cluster can be reached again")
		}
		s.since, s.logged = time.Time{}, time.Time{}
		return
	}
	s.since = cmp.Or(s.since, time.Now())
	if time.Since(s.logged) >= isolationReminder {
		s.logged = time.Now()
		n.log.Warn().Err(failure).Msg("no other node of the cluster can be reached")
	}
}
