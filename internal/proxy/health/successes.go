package health

import (
	"maps"
	"slices"
	"time"
)

// This file remembers the accounts and services that have worked, here or on other nodes. Only such
// accounts can show that a server is broken. Their failures on all nodes count together, since a load
// balancer spreads the few clients of a small site.

// maxWorked limits the accounts that are known to have worked. The latest ones stay.
const maxWorked = 100_000

// A Services is a set of services, with one bit for each position in the list services. Nodes send it
// to each other.
type Services uint8

func (s Service) bit() Services { return 1 << slices.Index(services[:], s) }

func (set Services) has(s Service) bool { return set&s.bit() != 0 }

type workedKey struct{ upstream, account string }

// A workedRecord has what has worked for an account.
type workedRecord struct {
	services Services
	inbox    inbox
}

// addWorked records that services have worked for an account. m.mu is held.
func (m *Monitor) addWorked(upstream, account string, set Services) {
	m.worked.Limited(workedKey{upstream, account}, maxWorked).services |= set
	m.addServed(upstream, set)
}

// addServed records that services have worked on some server of a backend. m.mu is held.
func (m *Monitor) addServed(upstream string, set Services) {
	if m.served == nil {
		m.served = map[string]Services{}
	}
	m.served[upstream] |= set
}

// workedFor returns the services that have worked for an account, on any server. m.mu is held.
func (m *Monitor) workedFor(upstream, account string) Services {
	record := m.worked.Get(workedKey{upstream, account})
	if record == nil {
		return 0
	}
	return record.services
}

// hasWorked reports whether a service should work for an account. A login does not show that its mail
// can be stored. So other services count only until this one has had a success on the server, whose
// users would otherwise never leave it. monitor.mu is held.
func (s *Server) hasWorked(name Service, account string) bool {
	set := s.monitor.workedFor(s.key.upstream, account)
	return set.has(name) || set != 0 && !s.served.has(name)
}

// HaveWorked returns the accounts in a list that have had any success, on any server of the backend.
func (s *Server) HaveWorked(accounts []string) []string {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	neverWorked := func(account string) bool { return s.monitor.workedFor(s.key.upstream, account) == 0 }
	return slices.DeleteFunc(slices.Clone(accounts), neverWorked)
}

// HasWorked reports whether an account has had any success at a backend.
func (m *Monitor) HasWorked(upstream, account string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.workedFor(upstream, account) != 0
}

// scaleOf returns the scale for the failures of a service. monitor.mu is held while it is used.
func (s *Server) scaleOf(name Service) scale {
	m := s.monitor
	return func(account string, f failure) weight {
		switch {
		case f.AtRcpt && s.served.has(name):
			return weightless
		case !s.hasWorked(name, account) && m.served[s.key.upstream].has(name):
			return weightless
		case !s.hasWorked(name, account): // nor has any other account
			return reportable
		case f.elsewhere && m.pinned[s.key] == nil: // they must not make this node unready
			return reportable
		case f.Outcome == Declined, m.isBroken(accountKey{s.key.upstream, name, account}):
			return reportable
		}
		return decisive
	}
}

// A Question asks another node about a server on which accounts have failed. It travels as JSON.
type Question struct {
	Upstream string   `json:"upstream"`
	Address  string   `json:"address"`
	Accounts []string `json:"accounts"`
	// Inboxes has the UIDVALIDITY of each INBOX that may have been replaced. The other node may know the old one.
	Inboxes map[string]InboxReport `json:"new_inboxes,omitempty"`
	// Deliveries has those of the asking node that may be hanging.
	Deliveries []DeliveryReport `json:"deliveries,omitempty"`
}

// An Answer has the successes that a node knows for a Question. It travels as JSON.
type Answer struct {
	Accounts map[string]Services `json:"accounts,omitempty"` // that have worked for each account
	Upstream Services            `json:"upstream,omitempty"` // that have worked on any server
	Server   Services            `json:"server,omitempty"`   // that have worked on this server
	// Ages has the time since the node's own last success on the server. Clocks need not agree.
	Ages map[Service]time.Duration `json:"ages,omitempty"`
	// Failures has the node's own failures since then, of accounts that have worked.
	Failures []Failure `json:"failures,omitempty"`
	// Operations has the time since the last success of each operation on the server.
	Operations map[Operation]time.Duration `json:"operations,omitempty"`
	Incidents  []IncidentReport            `json:"incidents,omitempty"`
	// Finished has the node's last successes on the server for the accounts in the Question.
	Finished []FinishedWork `json:"finished,omitempty"`
}

// A Failure is the last failure of an account on the node that answers.
type Failure struct {
	Service Service       `json:"service"`
	Account string        `json:"account"`
	Outcome Outcome       `json:"outcome"`
	Age     time.Duration `json:"age"`
}

// Questions returns the questions for a node that was last asked at a time. A question is repeated
// until the failure counts, since that node may have a success meanwhile, and for as long as there is a
// problem that a success on any node may end.
func (m *Monitor) Questions(asked time.Time) (list []Question) {
	after := asked.Add(-retryTime)
	m.mu.Lock()
	defer m.mu.Unlock()
	deliveries := make(map[*Server][]DeliveryReport)
	for _, s := range m.pinned {
		if reports := s.deliveryReports(); len(reports) > 0 {
			deliveries[s] = reports
		}
	}
	if time.Since(m.lastFailure) > forgetAfter && len(deliveries) == 0 {
		return nil
	}
	servers := slices.Collect(maps.Values(m.pinned))
	for _, s := range m.others.All() {
		servers = append(servers, *s)
	}
	for _, s := range servers {
		accounts := s.failedAfter(after)
		inboxes := s.newInboxesAfter(after)
		needsSuccesses := s.hasIncidentsAfter(after) || m.isCompared(s.key.upstream, after) || s.missesLogin()
		if len(accounts)+len(inboxes)+len(deliveries[s]) > 0 || needsSuccesses {
			list = append(list, Question{
				Upstream:   s.key.upstream,
				Address:    s.key.address,
				Accounts:   accounts,
				Inboxes:    inboxes,
				Deliveries: deliveries[s],
			})
		}
	}
	return list
}

// failedAfter returns the accounts that have failed after a time, or have abandoned work.
// monitor.mu is held.
func (s *Server) failedAfter(after time.Time) (accounts []string) {
	accounts = s.abandonedAccounts()
	for name, svc := range s.services {
		b := &svc.breaker
		accounts = append(accounts, b.accounts(after)...)
		othersCanEnd := b.trips == 0 || name == LMTP || s.monitor.pinned[s.key] != nil // see Learn
		if othersCanEnd && b.hasProblem(s.scaleOf(name)) {
			accounts = append(accounts, b.accounts(time.Time{})...)
		}
	}
	for op, r := range s.errors {
		if r.at.After(after) {
			accounts = append(accounts, op.account)
		}
	}
	for account, r := range s.masterRefused {
		if r.at.After(after) {
			accounts = append(accounts, account)
		}
	}
	slices.Sort(accounts)
	return slices.Compact(accounts)
}

// Answer answers the question of another node.
func (m *Monitor) Answer(q Question) Answer {
	m.mu.Lock()
	defer m.mu.Unlock()
	a := Answer{Accounts: map[string]Services{}, Upstream: m.served[q.Upstream], Ages: map[Service]time.Duration{}}
	for _, account := range q.Accounts {
		set := m.workedFor(q.Upstream, account)
		if set != 0 {
			a.Accounts[account] = set
		}
	}
	s := m.find(serverKey{q.Upstream, q.Address})
	if s == nil {
		return a
	}
	for account, report := range q.Inboxes {
		s.compareInbox(account, report.Validity, time.Now().Add(-report.Age))
	}
	s.learnDeliveries(q.Deliveries)
	a.Finished = s.finishedWorkOf(q.Accounts)
	a.Server = s.served
	a.Incidents = s.incidentReports()
	a.Operations = make(map[Operation]time.Duration)
	for op, at := range s.lastSuccess {
		a.Operations[op] = time.Since(at)
	}
	for name, svc := range s.services {
		if !svc.succeeded.IsZero() {
			a.Ages[name] = time.Since(svc.succeeded)
		}
		for account, f := range svc.breaker.failures {
			if !f.elsewhere && !f.AtRcpt && s.hasWorked(name, account) {
				a.Accounts[account] = m.workedFor(q.Upstream, account)
				a.Failures = append(a.Failures, Failure{name, account, f.Outcome, time.Since(f.last)})
			}
		}
	}
	return a
}

// Learn takes the answer of another node to a question that was sent at a time.
//
// In a pool, that node's success also ends earlier failures, so that no user leaves a server that
// works. So does a delivery, since a standby sees only the mail that has failed at the active node.
// Otherwise it does not: a node that alone cannot use a backend must stop being ready.
func (m *Monitor) Learn(q Question, sent time.Time, a Answer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for account, set := range a.Accounts {
		m.addWorked(q.Upstream, account, set)
	}
	m.addServed(q.Upstream, a.Upstream)
	key := serverKey{q.Upstream, q.Address}
	s := m.find(key)
	if s == nil {
		return
	}
	s.served |= a.Server
	for op, age := range a.Operations {
		s.noteSuccess(op, sent.Add(-age))
	}
	for _, f := range a.Finished {
		s.endAbandoned(work{account: f.Account, isMail: f.IsMail}, sent.Add(-f.Age))
	}
	s.learnIncidents(a.Incidents, sent)
	for name, svc := range s.services {
		age, succeeded := a.Ages[name]
		if !succeeded {
			continue
		}
		success := sent.Add(-age)
		s.noteSuccess(Operation(name), success)
		svc.breaker.forgetElsewhereBefore(success)
		if m.pinned[key] != nil || name == LMTP {
			svc.breaker.forgetBefore(success)
		}
	}
	for _, f := range a.Failures {
		svc := s.services[f.Service]
		at := sent.Add(-f.Age)
		if svc != nil && at.After(s.lastSuccess[Operation(f.Service)]) {
			svc.breaker.addElsewhere(f.Account, at, f.Outcome)
		}
	}
	s.notify()
}

// find returns a server, or nil if the node has not used it. m.mu is held.
func (m *Monitor) find(key serverKey) *Server {
	if s := m.pinned[key]; s != nil {
		return s
	}
	if slot := m.others.Get(key); slot != nil {
		return *slot
	}
	return nil
}
