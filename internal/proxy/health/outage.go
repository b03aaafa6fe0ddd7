package health

import (
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/frontend/callout"
)

// This file takes the results that concern a server directly, whichever accounts have failed.

// HandshakeFailed reports a failure between the first byte of a service and the login, such as an
// invalid certificate. It is for services whose probe does not get that far, and would contradict a
// report to Connected.
func (s *Server) HandshakeFailed(name Service, r Result) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	now := time.Now()
	b := &s.services[name].breaker
	b.note(now, r.Err)
	b.handshakes++
	b.handshake = r.Outcome
	if b.handshakes >= minAttempts {
		b.open(now)
		s.notify()
	}
}

// HandshakeSucceeded ends the failures that HandshakeFailed has reported.
func (s *Server) HandshakeSucceeded(name Service) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	b := &s.services[name].breaker
	if b.handshakes > 0 {
		*b = breaker{}
		s.notify()
	}
}

// callouts returns the conclusions of package callout about the server. monitor.mu is not held.
func (s *Server) callouts() callout.Status {
	if s.monitor.Callouts == nil {
		return callout.Status{}
	}
	return s.monitor.Callouts(s)
}

// forgetRefusalsBefore is for a callout that has passed at a time, which may be zero. That says nothing about
// failures after DATA. monitor.mu is held.
func (s *Server) forgetRefusalsBefore(passed time.Time) {
	if passed.IsZero() {
		return
	}
	s.served |= LMTP.bit() // the recipient has received mail, so callouts can decide from now on
	b := &s.services[LMTP].breaker
	otherFailures := b.mailboxes(func(_ string, f failure) bool { return !f.AtRcpt })
	if b.trips > 0 && b.last.Before(passed) && otherFailures == 0 {
		*b = breaker{}
	}
}

// withOutage adds the conclusions of callouts to the status of LMTP's breaker.
func withOutage(status Status, c callout.Status) Status {
	if c.Outage.Err == nil {
		return status
	}
	refused := c.Outage.Refused
	status.State = Failing
	status.SparesSessions = false
	status.Advisory = status.Advisory && !c.Avoid
	status.HalfOpen = status.Advisory && (status.HalfOpen || c.Deferring)
	status.Accounts = append(status.Accounts, refused...)
	status.Err = fmt.Errorf("in a test, it has refused %d recipients who have received mail before: %w", len(refused), c.Outage.Err)
	return status
}
