package health

import (
	"math/rand/v2"
	"time"

	"github.com/starling-mail/starling/internal/base/ending"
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

// hasFailed reports whether the request is an OwnFailure. A failover cannot give up a mail earlier, and would
// lock the user out meanwhile.
func (r *request) hasFailed() bool {
	if r.hasMail {
		return time.Since(r.began) >= ending.MaxStoragePause
	}
	return r.isLate()
}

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

// A hang is the late operation for which an account has left a server.
type hang struct {
	operation Operation
	at        time.Time
}

// AvoidAfterHang makes FailedFor true for an account or a domain, until the operation works on the server.
// The MTA's next attempt comes after minutes, when the server is being retried, and would hang again.
func (s *Server) AvoidAfterHang(name string, op Operation) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	*s.hangs.Limited(name, maxAccounts) = hang{op, time.Now()}
}

// mayStillHang reports whether AvoidAfterHang is in effect. monitor.mu is held.
func (s *Server) mayStillHang(name string) bool {
	h := s.hangs.Get(name)
	return h != nil && time.Since(h.at) < forgetAfter && s.lastSuccess[h.operation].Before(h.at)
}
