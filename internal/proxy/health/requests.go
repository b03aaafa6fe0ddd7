package health

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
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
	left    <-chan struct{} // closed when the account has left the server; may be nil
}

func (r *request) isLate() bool { return time.Since(r.began) >= LateAfter }

// hasFailed reports whether the request is an OwnFailure. A failover first waits for a mail that the server may
// have, so an earlier one would lock the user out meanwhile.
func (r *request) hasFailed() bool {
	select {
	case <-r.left:
		return false
	default:
	}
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
	return s.addRequest(&request{service: name, account: account, hasMail: hasMail})
}

// WaitingForDelivery is Waiting for a reply by LMTP, which can outlast a failover. Once left is closed, the
// delivery still shows that the server hangs, but moves its account no more.
func (s *Server) WaitingForDelivery(account string, hasMail bool, left <-chan struct{}) (done func()) {
	return s.addRequest(&request{service: LMTP, account: account, hasMail: hasMail, left: left})
}

func (s *Server) addRequest(r *request) (done func()) {
	r.id = rand.Uint32()
	r.began = time.Now()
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

// Hangs reports whether logins, commands or deliveries of two accounts are late, and the server has lately
// stored no mail. One account can be stuck for a reason of its own.
func (s *Server) Hangs() bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if time.Since(s.lastSuccess[Operation(LMTP)]) < storesWithin {
		return false
	}
	_, late := s.unansweredDeliveries(LateAfter)
	for r := range s.requests {
		if r.isLate() {
			late = append(late, r.account)
		}
	}
	late = append(late, s.accountsWithHangingCommands()...)
	hasTwoAccounts := slices.ContainsFunc(late, func(account string) bool { return account != late[0] })
	if hasTwoAccounts {
		s.askForSuccesses() // the mail may go through another node
	}
	return hasTwoAccounts
}

// accountsWithHangingCommands returns the accounts whose commands are late, unless another command has lately
// reached the storage. A busy server always has some slow searches. monitor.mu is held.
func (s *Server) accountsWithHangingCommands() (accounts []string) {
	now := time.Now()
	if now.Sub(s.lastSuccess[Operation(Commands)]) < storesWithin {
		return nil
	}
	for c := range s.sessions {
		if c.waited(now) >= LateAfter {
			accounts = append(accounts, c.account())
		}
	}
	return accounts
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
