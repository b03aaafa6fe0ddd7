package health

import (
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
)

// This file limits the deliveries that hang at a pool's server. Each occupies a connection of the MTA, and
// Postfix begins with only five for a domain.

const (
	// minHanging is the number of hanging deliveries from which further ones are deferred.
	minHanging = 3
	// hangingAfter is the wait after which a delivery counts as hanging, if another one is late.
	hangingAfter = time.Second
	// overloadLimit is the longest wait for deliveries that the load of a full server explains.
	overloadLimit = 30 * time.Second
	// One delivery is let through after firstTrial. The interval doubles with each one that hangs.
	firstTrial = 10 * time.Second
	maxTrial   = time.Minute
)

var errDeliveriesHang = errors.New("deliveries hang as well as logins, as they do if a mount hangs")

// AdmitDelivery reports whether a delivery may begin. While several hang and none succeeds, it admits one
// now and then. If they hang for only one or two accounts, it admits all mail for others.
func (s *Server) AdmitDelivery(account string) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	began := s.blockingDeliveries(account)
	if len(began) == 0 {
		return true
	}
	s.needSuccesses()
	// A trial that ends without a success, as spam does, is soon followed by another.
	if time.Now().Before(nextTrial(began)) || time.Since(s.lastTrial) <= LateAfter+slowAfter {
		return false
	}
	s.lastTrial = time.Now()
	return true
}

// blockingDeliveries returns the sorted beginnings of the deliveries because of which an account's mail
// is deferred. monitor.mu is held.
func (s *Server) blockingDeliveries(account string) []time.Time {
	if s.hasAbandonedDeliveries() { // the MTA's backlog would take all of its connections before one is late
		began, _ := s.unansweredDeliveries(0)
		return began
	}
	began, accounts := s.unansweredDeliveries(hangingAfter)
	if len(began) < minHanging || time.Since(began[0]) < LateAfter {
		return nil
	}
	if len(accounts) < minAccounts && !slices.Contains(accounts, account) {
		return nil
	}
	return began
}

// unansweredDeliveries returns the sorted beginnings and the accounts of the deliveries, through any node, that
// have waited for minAge and that no success has followed. monitor.mu is held.
func (s *Server) unansweredDeliveries(minAge time.Duration) (began []time.Time, accounts []string) {
	count := func(r *request) {
		if s.mayBeHanging(r) && time.Since(r.began) >= minAge {
			began = append(began, r.began)
			accounts = append(accounts, r.account)
		}
	}
	for r := range s.requests {
		count(r)
	}
	for _, d := range s.peerDeliveries {
		if !d.isExpired() {
			count(&d.request)
		}
	}
	slices.SortFunc(began, time.Time.Compare)
	slices.Sort(accounts)
	return began, slices.Compact(accounts)
}

// mayBeHanging reports whether a request is a delivery that no success has followed. monitor.mu is held.
func (s *Server) mayBeHanging(r *request) bool {
	return r.service == LMTP && !r.queued && r.began.After(s.lastSuccess[Operation(LMTP)])
}

// nextTrial returns when a delivery may follow the hanging ones that began at these sorted times.
func nextTrial(began []time.Time) time.Time {
	first := began[:min(len(began), minHanging)]
	last := first[len(first)-1].Add(LateAfter) // the deferrals had begun by then, so later ones were trials
	trials := 0
	for _, at := range began {
		if at.After(last) {
			last = at
			trials++
		}
	}
	return last.Add(backoff.Delay(firstTrial, maxTrial, trials+1))
}

// noteAbandonedDelivery records that a user fails over because of a late delivery. monitor.mu is held.
func (s *Server) noteAbandonedDelivery() {
	copy(s.abandonedDeliveries[1:], s.abandonedDeliveries[:])
	s.abandonedDeliveries[0] = time.Now()
}

// hasAbandonedDeliveries reports whether several users have lately failed over because of late deliveries, and
// none has succeeded since. monitor.mu is held.
func (s *Server) hasAbandonedDeliveries() bool {
	earliest := s.abandonedDeliveries[minHanging-1]
	return earliest.After(s.lastSuccess[Operation(LMTP)]) && time.Since(earliest) < forgetAfter
}

// withHangingDeliveries makes LMTP Failing on a server that seems Full, if logins time out and deliveries hang
// too. Idle or relayed sessions give no other sign of a hanging mount. At its process limit, Dovecot closes
// logins instead, or does not greet. monitor.mu is held.
func (s *Server) withHangingDeliveries(statuses []Status) []Status {
	loginsHang := slices.ContainsFunc(statuses, func(status Status) bool {
		return status.Service != LMTP && status.State == Full && s.services[status.Service].breaker.hasTimeout()
	})
	if !loginsHang {
		return statuses
	}
	_, accounts := s.unansweredDeliveries(overloadLimit)
	if len(accounts) < minAccounts {
		return statuses
	}
	hanging := Status{Service: LMTP, State: Failing, Accounts: accounts, Err: errDeliveriesHang}
	i := slices.IndexFunc(statuses, func(status Status) bool { return status.Service == LMTP })
	if i < 0 {
		return append(statuses, hanging)
	}
	statuses[i] = worse(hanging, statuses[i])
	return statuses
}
