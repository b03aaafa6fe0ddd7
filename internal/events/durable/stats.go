package durable

import "sync/atomic"

// Stats describe the work of this node for one group and source. Counts begin with Serve. The store
// knows how many events a group has yet to handle, and its dead letters: see
// mailstore.Groups.GroupList.
type Stats struct {
	Group, Source string
	Holding       bool   // this node has the lease
	Queued        int64  // events read but not handled yet
	Handled       uint64 // events handled
	Failures      uint64 // calls of Handle and Rebuild that failed
	Dead          uint64 // events that became dead letters, again or for the first time
	LastError     string // of the last call of Handle or Rebuild; empty if it has succeeded
}

type counters struct {
	holding                 atomic.Bool
	queued                  atomic.Int64
	handled, failures, dead atomic.Uint64
	lastError               atomic.Pointer[error]
}

func (p *part) stats() Stats {
	c := &p.counters
	s := Stats{
		Group: p.group.Name, Source: p.source.Name, Holding: c.holding.Load(), Queued: c.queued.Load(),
		Handled: c.handled.Load(), Failures: c.failures.Load(), Dead: c.dead.Load(),
	}
	if last := c.lastError.Load(); last != nil && *last != nil {
		s.LastError = (*last).Error()
	}
	return s
}
