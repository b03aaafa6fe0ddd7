package health

import (
	"maps"
	"time"
)

// This file keeps a failover that has not helped from being repeated.

// failoverLife is how long a failover is remembered after the account's last failure. It is longer than
// the pause between two attempts of an MTA.
const failoverLife = 24 * time.Hour

// A failover is an account's last change of servers, after which the operation has not worked for it.
type failover struct {
	operation Operation
	updated   time.Time

	// These describe the failures since then.
	server       *Server
	failing      Operation
	failingSince time.Time // and has not worked for anybody on server
}

// FailedOver records that an account, or a domain, leaves the server because of an operation.
func (s *Server) FailedOver(name string, op Operation) {
	m := s.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	s.ownFailures.Remove(name)
	maps.DeleteFunc(s.errors, func(key errorKey, _ refusal) bool { return key.account == name }) // no success here will end them
	*m.failovers.Limited(workedKey{s.key.upstream, name}, maxWorked) = failover{operation: op, updated: time.Now()}
}

// forgetFailover follows an account's success. m.mu is held.
func (m *Monitor) forgetFailover(key workedKey, op Operation) {
	if last := m.failovers.Get(key); last != nil && last.operation == op {
		m.failovers.Remove(key)
	}
}

// HasFailedOver reports whether the last failover of an account or a domain is not known to have helped.
func (s *Server) HasFailedOver(name string) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	last := s.monitor.failovers.Get(workedKey{s.key.upstream, name})
	return last != nil && last.operation != "" && time.Since(last.updated) < failoverLife
}

// WorksOnlyOn reports whether an operation has succeeded on another server since it began to fail here for
// an account or a domain, and for nobody here.
func (s *Server) WorksOnlyOn(other *Server, name string, f OwnFailure) bool {
	m := s.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	s.askForSuccesses()
	here := s.lastSuccess[f.Operation]
	last := m.failovers.Limited(workedKey{s.key.upstream, name}, maxWorked)
	last.updated = f.at
	if last.server != s || last.failing != f.Operation || !here.Before(last.failingSince) {
		last.server = s
		last.failing = f.Operation
		last.failingSince = f.at
	}
	isRecent := f.pending || time.Since(f.at) < 2*retryTime // or a shared fault may have ended here too
	return isRecent && here.Before(last.failingSince) && other.lastSuccess[f.Operation].After(last.failingSince)
}

// askForSuccesses makes the node ask the others for their successes in the pool. monitor.mu is held.
func (s *Server) askForSuccesses() {
	s.compared = time.Now()
	s.monitor.lastFailure = s.compared
}

// isCompared reports whether askForSuccesses was called for a pool after a time. m.mu is held.
func (m *Monitor) isCompared(upstream string, after time.Time) bool {
	for key, s := range m.pinned {
		if key.upstream == upstream && s.compared.After(after) {
			return true
		}
	}
	return false
}
