package health

import (
	"math/rand/v2"
	"slices"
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

// A server that has stored a mail within storesWithin has a working storage, even if some requests are late.
const storesWithin = time.Minute

// HangsSince returns the beginning of the oldest late request if the server hangs, and otherwise the zero time.
// It hangs if logins, commands or deliveries of two accounts are late, and it has lately stored no mail. One
// account can be stuck for a reason of its own.
func (s *Server) HangsSince() time.Time {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	now := time.Now()
	if now.Sub(s.lastSuccess[Operation(LMTP)]) < storesWithin {
		return time.Time{}
	}
	began, accounts := s.unansweredDeliveries(LateAfter)
	for r := range s.requests {
		if r.isLate() {
			began = append(began, r.began)
			accounts = append(accounts, r.account)
		}
	}
	// A busy server always has some slow searches.
	if now.Sub(s.lastSuccess[Operation(Commands)]) >= storesWithin {
		for c := range s.sessions {
			if waited := c.waited(now); waited >= LateAfter {
				began = append(began, now.Add(-waited))
				accounts = append(accounts, c.account())
			}
		}
	}
	hasTwoAccounts := slices.ContainsFunc(accounts, func(account string) bool { return account != accounts[0] })
	if !hasTwoAccounts {
		return time.Time{}
	}
	s.askForSuccesses() // the mail may go through another node
	return slices.MinFunc(began, time.Time.Compare)
}

// SetHangs says whether the server hangs according to any node.
func (s *Server) SetHangs(hangs bool) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if !hangs {
		s.hangBegan = time.Time{}
	} else if s.hangBegan.IsZero() {
		s.hangBegan = time.Now()
	}
}

// hangsWithLMTP reports whether a server hangs that is known to have an LMTP port. monitor.mu is held.
func (s *Server) hangsWithLMTP() bool {
	hasLMTP := s.served.has(LMTP) || len(s.unansweredMails) > 0 || len(s.peerDeliveries) > 0
	return hasLMTP && !s.hangBegan.IsZero()
}

// greetsWhileHanging tells a hanging server from a frozen one. Waiting logins can take all its IMAP
// processes, but its LMTP port still greets. monitor.mu is held.
func (s *Server) greetsWhileHanging() bool {
	lmtp := s.services[LMTP]
	return s.hangsWithLMTP() && lmtp.attempts == 0 && !lmtp.checked.Before(s.hangBegan)
}
