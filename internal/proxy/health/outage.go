package health

import (
	"fmt"
	"time"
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

// CalloutFailed reports that the LMTP service has refused recipients who have received mail before, and
// accepted none. err is the last answer. With avoid, a pool prefers its other servers for a while.
func (s *Server) CalloutFailed(recipients []string, err error, avoid bool) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	now := time.Now()
	b := &s.services[LMTP].breaker
	b.note(now, fmt.Errorf("in a test, it has refused %d recipients who have received mail before: %w", len(recipients), err))
	b.calloutFailed = true
	s.tested = recipients
	if avoid {
		b.open(now)
	}
	s.notify()
}

// CalloutPassed reports that the LMTP service has accepted a recipient. That says nothing about failures
// after DATA.
func (s *Server) CalloutPassed() {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.served |= LMTP.bit() // the recipient has received mail, so callouts can decide from now on
	b := &s.services[LMTP].breaker
	if b.calloutFailed {
		*b = breaker{}
		s.notify()
	}
}
