package health

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// An Incident is a failure that is normal for a single account, but shows a broken server if it hits
// several. The values travel between nodes.
type Incident string

// The incidents.
const (
	PasswordRefused Incident = "password" // of a password that used to work
	DownloadBroken  Incident = "download"
	InboxReplaced   Incident = "inbox"
	QuotaExceeded   Incident = "quota"
)

// An incidentRule says when incidents are a problem of the server.
type incidentRule struct {
	minAccounts int
	endedBy     Operation     // through its success for any account
	avoidFor    time.Duration // how long after the last one a pool prefers its other servers
}

var incidentRules = map[Incident]incidentRule{
	PasswordRefused: {minAccounts: minAccounts, endedBy: PasswordLogin},
	DownloadBroken:  {minAccounts: minAccounts, endedBy: Download, avoidFor: maxOpen},
	InboxReplaced:   {minAccounts: minAccounts, endedBy: KeepInbox, avoidFor: forgetAfter},
	QuotaExceeded:   {minAccounts: clientstage.MinQuotaOutage, endedBy: Operation(LMTP)},
}

// Report records an incident of an account.
func (s *Server) Report(kind Incident, account string, err error) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.report(kind, account, err)
}

// report is Report with monitor.mu held.
func (s *Server) report(kind Incident, account string, err error) {
	s.monitor.lastFailure = time.Now()
	s.addIncident(kind, account, refusal{at: time.Now(), err: err})
}

// addIncident keeps the latest incidents. monitor.mu is held.
func (s *Server) addIncident(kind Incident, account string, r refusal) {
	current := s.currentIncidents(kind)
	if !r.at.After(current[account].at) {
		return
	}
	current[account] = r
	if len(current) > maxFailures {
		byTime := func(a, b string) int { return current[a].at.Compare(current[b].at) }
		delete(current, slices.MinFunc(slices.Collect(maps.Keys(current)), byTime))
	}
}

// currentIncidents returns the incidents since the last success, unless the last of them is old.
// monitor.mu is held.
func (s *Server) currentIncidents(kind Incident) refusals {
	if s.incidents[kind] == nil {
		s.incidents[kind] = refusals{}
	}
	current := s.incidents[kind]
	success := s.lastSuccess[incidentRules[kind].endedBy]
	maps.DeleteFunc(current, func(_ string, r refusal) bool { return !r.at.After(success) })
	if time.Since(current.latest().at) >= forgetAfter {
		clear(current)
	}
	return current
}

func (r refusals) latest() (last refusal) {
	for _, one := range r {
		if one.at.After(last.at) {
			last = one
		}
	}
	return last
}

// frequentIncidents returns Symptoms.Incidents. monitor.mu is held.
func (s *Server) frequentIncidents() map[Incident]Refusals {
	var frequent map[Incident]Refusals
	for kind := range s.incidents {
		current := s.currentIncidents(kind)
		if len(current) < incidentRules[kind].minAccounts {
			continue
		}
		if frequent == nil {
			frequent = make(map[Incident]Refusals)
		}
		frequent[kind] = Refusals{Accounts: slices.Collect(maps.Keys(current)), Err: current.latest().err}
	}
	return frequent
}

// HasFaultyStorage reports whether incidents are a reason to prefer the other servers of a pool.
func (s *Server) HasFaultyStorage() bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	for kind := range s.frequentIncidents() {
		if time.Since(s.incidents[kind].latest().at) < incidentRules[kind].avoidFor {
			return true
		}
	}
	return false
}

// ReplacesInboxes reports whether Symptoms.Incidents has InboxReplaced.
func (s *Server) ReplacesInboxes() bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	return len(s.currentIncidents(InboxReplaced)) >= incidentRules[InboxReplaced].minAccounts
}

// DismissReplacedInboxes ends the incidents of that kind. The other nodes learn of it as of any success.
func (s *Server) DismissReplacedInboxes() {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.noteSuccess(KeepInbox, time.Now())
	s.notify()
}

// An IncidentReport is an account's last Incident on the node that answers a Question.
type IncidentReport struct {
	Kind    Incident      `json:"kind"`
	Account string        `json:"account"`
	Error   string        `json:"error"`
	Age     time.Duration `json:"age"`
}

// incidentReports returns Answer.Incidents. monitor.mu is held.
func (s *Server) incidentReports() (list []IncidentReport) {
	for kind := range s.incidents {
		for account, r := range s.currentIncidents(kind) {
			list = append(list, IncidentReport{kind, account, r.err.Error(), time.Since(r.at)})
		}
	}
	return list
}

// learnIncidents takes the incidents of a node that was asked at a time. monitor.mu is held.
func (s *Server) learnIncidents(list []IncidentReport, asked time.Time) {
	for _, r := range list {
		if _, known := incidentRules[r.Kind]; known {
			s.addIncident(r.Kind, r.Account, refusal{at: asked.Add(-r.Age), err: errors.New(r.Error)})
		}
	}
}

// hasIncidentsAfter reports whether other nodes may know of further incidents, or of their end. monitor.mu
// is held.
func (s *Server) hasIncidentsAfter(after time.Time) bool {
	for kind := range s.incidents {
		if s.currentIncidents(kind).latest().at.After(after) {
			return true
		}
	}
	return len(s.frequentIncidents()) > 0
}
