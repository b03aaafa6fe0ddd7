package health

import (
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

// This file limits the deliveries that hang at a pool's server. Each occupies a connection of the MTA, and
// Postfix begins with only five for a domain.

const (
	// minHanging is the number of hanging deliveries from which further ones are held back.
	minHanging = 3
	// hangingAfter is the wait after which a delivery counts as hanging, if another one is late.
	hangingAfter = time.Second
	// One delivery is let through after firstTrial. The interval doubles with each one that hangs.
	firstTrial = 10 * time.Second
	maxTrial   = time.Minute
)

var errDeliveriesHang = errors.New("deliveries have hung for two minutes")

// A stall lasts from the moment at which several deliveries hang until the next success. It outlives these
// deliveries, so that a failover does not make the next mail wait again.
type stall struct {
	began      time.Time
	seen       time.Time // when several deliveries last hung
	serverWide bool      // they have hung for minAccounts
}

// UpdateStall applies the passing of time to the deliveries that wait. The director calls it regularly.
func (s *Server) UpdateStall() {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	began, accounts := s.hangingDeliveries()
	if len(began) > 0 {
		if !s.isStalled() {
			s.stall = stall{began: began[minHanging-1]}
		}
		s.stall.seen = time.Now()
		s.stall.serverWide = s.stall.serverWide || len(accounts) >= minAccounts
	}
	if s.isStalled() {
		s.askForSuccesses()
	}
}

// isStalled reports whether s.stall still lasts. monitor.mu is held.
func (s *Server) isStalled() bool {
	return s.stall.began.After(s.lastSuccess[Operation(LMTP)]) && time.Since(s.stall.seen) < forgetAfter
}

// overdueAccounts returns the accounts with late deliveries, once the stall is too long for a pause of the
// storage. monitor.mu is held.
func (s *Server) overdueAccounts() []string {
	if !s.isStalled() || time.Since(s.stall.began) < ending.MaxStoragePause {
		return nil
	}
	_, accounts := s.unansweredDeliveries(LateAfter)
	return accounts
}

// MailMayWait reports whether mail that is held back should wait, rather than be deferred.
func (s *Server) MailMayWait() bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	return len(s.overdueAccounts()) == 0
}

// AdmitDelivery reports whether a delivery may begin. While several hang and none succeeds, it admits one
// now and then. If they hang for only one or two accounts, it admits all mail for others.
func (s *Server) AdmitDelivery(account string) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	began := s.blockingDeliveries(account)
	if len(began) == 0 {
		return true
	}
	// A trial that ends without a success, as spam does, is soon followed by another.
	if time.Now().Before(nextTrial(began)) || time.Since(s.lastTrial) <= LateAfter+slowAfter {
		return false
	}
	s.lastTrial = time.Now()
	return true
}

// blockingDeliveries returns the sorted beginnings of the deliveries because of which an account's mail
// is held back. monitor.mu is held.
func (s *Server) blockingDeliveries(account string) []time.Time {
	if s.isStalled() && s.stall.serverWide { // the MTA's backlog would take all of its connections before one is late
		began, _ := s.unansweredDeliveries(0)
		return began
	}
	began, accounts := s.hangingDeliveries()
	if len(accounts) < minAccounts && !slices.Contains(accounts, account) {
		return nil
	}
	return began
}

// hangingDeliveries is unansweredDeliveries if there are several, and one of them is late. monitor.mu is held.
func (s *Server) hangingDeliveries() (began []time.Time, accounts []string) {
	began, accounts = s.unansweredDeliveries(hangingAfter)
	if len(began) < minHanging || time.Since(began[0]) < LateAfter {
		return nil, nil
	}
	return began, accounts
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
	return r.service == LMTP && r.began.After(s.lastSuccess[Operation(LMTP)])
}

// nextTrial returns when a delivery may follow the hanging ones that began at these sorted times.
func nextTrial(began []time.Time) time.Time {
	first := began[:min(len(began), minHanging)]
	last := first[len(first)-1].Add(LateAfter) // mail was held back by then, so later ones were trials
	trials := 0
	for _, at := range began {
		if at.After(last) {
			last = at
			trials++
		}
	}
	return last.Add(backoff.Delay(firstTrial, maxTrial, trials+1))
}

// withHangingDeliveries makes LMTP Failing if the deliveries of several accounts are overdue. Idle or relayed
// sessions give no other sign of a hanging mount. monitor.mu is held.
func (s *Server) withHangingDeliveries(statuses []Status) []Status {
	accounts := s.overdueAccounts()
	if len(accounts) < minAccounts {
		return statuses
	}
	hanging := Status{Service: LMTP, State: Failing, Accounts: accounts, Err: errDeliveriesHang}
	i := slices.IndexFunc(statuses, func(status Status) bool { return status.Service == LMTP })
	if i < 0 {
		return append(statuses, hanging)
	}
	if statuses[i].NamesCause() {
		hanging.Err = statuses[i].Err
	}
	statuses[i] = worse(hanging, statuses[i])
	return statuses
}
