package health

import (
	"math/rand/v2"
	"time"
)

// This file follows the logins and deliveries that wait for a pool's server. With a hanging mount, they
// get no error for minutes.

// LateAfter is the wait after which a request is late. It is less than the time in which probes find
// that a service is unreachable.
const LateAfter = 5 * time.Second

// A request is a login or a command of a delivery that has no answer yet.
type request struct {
	id      uint32 // random, for other nodes
	service Service
	account string
	hasMail bool
	began   time.Time
}

func (r *request) isLate() bool { return time.Since(r.began) >= LateAfter }

// hasFailed reports whether the request is an OwnFailure. A mail is none, because the server may still store it.
func (r *request) hasFailed() bool { return !r.hasMail && r.isLate() }

func (r *request) failure() OwnFailure {
	return OwnFailure{Account: r.account, Service: r.service, Operation: Operation(r.service), Outcome: Late, at: r.began, pending: true}
}

// Waiting reports that an account waits for an answer, until done is called. hasMail means that the server
// may have the message.
func (s *Server) Waiting(name Service, account string, hasMail bool) (done func()) {
	r := &request{id: rand.Uint32(), service: name, account: account, hasMail: hasMail, began: time.Now()}
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.requests[r] = true
	return func() {
		s.monitor.mu.Lock()
		defer s.monitor.mu.Unlock()
		delete(s.requests, r)
	}
}

// HasLateRequests reports whether any account has been Waiting for LateAfter.
func (s *Server) HasLateRequests() bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	for r := range s.requests {
		if r.isLate() {
			return true
		}
	}
	return false
}
