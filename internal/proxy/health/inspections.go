package health

import "time"

// This file keeps the results of inspections: probes of POP3, ManageSieve and submission that go as far as a login
// does before it sends credentials. Only operators see them.

// An inspection has the results for one service.
type inspection struct {
	Result
	ended time.Time
	slow  time.Time // when one was last found to be slow; zero after a prompt one
}

// Inspected reports the result of an inspection.
func (s *Server) Inspected(name Service, r Result, slow bool) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	now := time.Now()
	svc := s.services[name]
	svc.inspection = inspection{Result: r, ended: now}
	if slow {
		svc.inspection.slow = now
	}
	if r.Outcome == NoLogin {
		s.monitor.lastFailure = now // for Questions
	}
}

// InspectionIsSlow reports that an inspection has not ended in time, and goes on.
func (s *Server) InspectionIsSlow(name Service) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.services[name].inspection.slow = time.Now()
}

// hiddenLogin is the operation of a login that the service has not offered.
func hiddenLogin(name Service) Operation { return Operation(name) + " hidden login" }

// AcceptedHiddenLogin follows Served if the service has accepted a login that it has not offered.
func (s *Server) AcceptedHiddenLogin(name Service) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.noteSuccess(hiddenLogin(name), time.Now())
}

// hidesLogin reports whether the last successful login, through any node, was not offered. monitor.mu is held.
func (s *Server) hidesLogin(name Service) bool {
	const margin = time.Second // the two times of one login differ
	hidden, found := s.lastSuccess[hiddenLogin(name)]
	return found && s.lastSuccess[Operation(name)].Sub(hidden) < margin
}

// inspectionFails reports whether the last inspection has failed, and no login contradicts it. monitor.mu is held.
func (s *Server) inspectionFails(name Service, now time.Time) bool {
	svc := s.services[name]
	last := svc.inspection
	if last.Err == nil || now.Sub(last.ended) >= forgetAfter || svc.succeeded.After(last.ended) {
		return false
	}
	return last.Outcome != NoLogin || !s.hidesLogin(name)
}

// missesLogin reports whether the logins through other nodes may contradict an inspection. monitor.mu is held.
func (s *Server) missesLogin() bool {
	for name, svc := range s.services {
		if svc.inspection.Outcome == NoLogin && s.inspectionFails(name, time.Now()) {
			return true
		}
	}
	return false
}

// slowServices returns Symptoms.SlowServices. monitor.mu is held.
func (s *Server) slowServices(now time.Time) (list []Service) {
	for _, name := range services {
		if now.Sub(s.services[name].inspection.slow) < responseLife && !s.inspectionFails(name, now) {
			list = append(list, name)
		}
	}
	return list
}

// needsRepetition reports whether it is time to see whether a problem has ended. Traffic may not show that.
func (i *inspection) needsRepetition() bool {
	hasProblem := i.Err != nil || !i.slow.IsZero()
	return hasProblem && time.Since(i.ended) >= QuietAfter
}
