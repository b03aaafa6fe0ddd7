package lmtp

import (
	"errors"
	"sync/atomic"

	"github.com/emersion/go-smtp"
)

// Stats are the numbers that a Server has counted since it was created.
type Stats struct {
	Connections int    // open connections
	Turned      uint64 // refused connections: untrusted clients, too many connections, or a draining server

	Messages uint64 // received messages, each counted once for all its recipients
	Bytes    uint64 // total size of these messages
	// Delivered, Deferred (temporary errors, 4xx) and Refused (permanent errors, 5xx) count
	// recipients. Calls of Deliver are included.
	Delivered, Deferred, Refused uint64
	// UserFaults and SiteFaults count the deliveries at which a script of a user, or the site's rules, have failed.
	UserFaults, SiteFaults uint64
}

type counters struct {
	messages, bytes, delivered, deferred, refused atomic.Uint64
}

// answered counts the result for one recipient.
func (s *Server) answered(err error) {
	reply, _ := errors.AsType[*smtp.SMTPError](s.status(err))
	switch {
	case reply == nil:
		s.counters.delivered.Add(1)
	case reply.Temporary():
		s.counters.deferred.Add(1)
	default:
		s.counters.refused.Add(1)
	}
}

// took counts a received message.
func (s *Server) took(size int64) {
	s.counters.messages.Add(1)
	s.counters.bytes.Add(uint64(size))
}

// Stats returns the current counts.
func (s *Server) Stats() Stats {
	n, at := &s.counters, s.frontend.Stats()
	stats := Stats{
		Connections: at.Open, Turned: at.Refused, Messages: n.messages.Load(), Bytes: n.bytes.Load(),
		Delivered: n.delivered.Load(), Deferred: n.deferred.Load(), Refused: n.refused.Load(),
	}
	if s.o.Filters != nil {
		stats.UserFaults, stats.SiteFaults = s.o.Filters.Runner.FaultCounts()
	}
	return stats
}
