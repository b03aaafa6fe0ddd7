package health

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// This file keeps evidence that only operators see. It never moves users.

const (
	// SlowResponse is the median of the latest response times at which a server is slow. Providers on
	// another continent stay below it. A greeting includes the handshakes of TCP and TLS.
	SlowResponse = 500 * time.Millisecond
	slowGreeting = 3 * SlowResponse
	// The median is that of the last keptResponses within responseLife. Fewer than minResponses may
	// all be expensive searches.
	keptResponses = 9
	minResponses  = 3
	responseLife  = time.Minute
	// failureLife is how long the failure of an account is reported, unless a success follows.
	failureLife = 2 * time.Minute
	// limitLife is the same for a limit. The pool tries again within seconds while it lacks room.
	limitLife = time.Minute
	// masterLife is the same for a refusal of the master user. Only the next login tries it again.
	masterLife = time.Hour
	// certificateWarning is shorter than the 30 days at which ACME clients renew.
	certificateWarning = 14 * 24 * time.Hour
)

// Symptoms are observations that are too weak or too specific for a Status.
type Symptoms struct {
	Response time.Duration // the median of the latest response times; 0 if there are none
	Slow     time.Duration // the typical time for an answer, if that is too long; otherwise 0
	// SlowOnlyFor is the account that has had all slow answers, if there is one. Its commands may be
	// expensive.
	SlowOnlyFor string
	// Stuck are commands that wait for an answer since StuckAfter or longer, or were given up.
	Stuck Refusals
	// StuckInIdle means that some of these sessions should have reported changes.
	StuckInIdle bool
	// Errors are the server's own errors for logins, commands and deliveries. Only a success of the same
	// operation for the same account ends one early: on a full disk, all reading still works.
	Errors Refusals
	// NeverWorked are the accounts among them for which the failing service has never worked.
	NeverWorked []string
	// ErrorServices are the services with these errors.
	ErrorServices []Service
	// Loops means that the IMAP address leads back to this node, or to one with the same backend.
	Loops bool
	// Checks has the services whose last check or inspection has failed, unless they have worked since.
	Checks []Status
	// SlowServices are those whose inspections take long, but have not failed.
	SlowServices []Service
	// CertificateEnds is the end of the IMAP service's certificate if that is near, and otherwise zero.
	CertificateEnds time.Time
	// Sessions is the number of established IMAP sessions.
	Sessions int
	// Busy has the services that have lately had no room for an account, and not worked since. IMAP
	// stays for a while if it has turned several accounts away, and has not just restarted.
	Busy []Status
	// Recipients are the accounts whose mail the server has lately not taken, or has not answered.
	Recipients []string
	// Limited are logins that the server has refused because the user has too many connections.
	Limited       Refusals
	MasterRefused Refusals
	// Incidents has those that have hit enough accounts, without a success since.
	Incidents map[Incident]Refusals
	// PortsExhausted is the error of a recent connection for which this node has had no local port.
	PortsExhausted error
}

// Refusals are the failures of some accounts. Err is the last one, and nil if there are none.
type Refusals struct {
	Accounts []string
	Err      error
}

// responseTimes has the response times of a server. It has its own lock, since each command takes it.
type responseTimes struct {
	all latency.Histogram

	mu       sync.Mutex
	latest   [keptResponses]timing
	next     int // the position in latest for the next one
	greeting timing
}

type timing struct {
	at      time.Time
	took    time.Duration
	account string
}

// Answered reports the time from an account's IMAP command to the first byte of its answer.
func (s *Server) Answered(account string, took time.Duration) {
	r := &s.responses
	r.all.Observe(took)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latest[r.next] = timing{time.Now(), took, account}
	r.next = (r.next + 1) % keptResponses
}

// Greeted reports how long a successful probe of IMAP has taken.
func (s *Server) Greeted(took time.Duration) {
	s.responses.mu.Lock()
	defer s.responses.mu.Unlock()
	s.responses.greeting = timing{at: time.Now(), took: took}
}

// Secured reports the validity of the certificate that the IMAP service has just shown.
func (s *Server) Secured(from, until time.Time) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.validFrom = from
	s.validUntil = until
}

// SetLoops reports whether a probe of IMAP has come back to this node. It has no effect on Statuses.
func (s *Server) SetLoops(loops bool) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.loops = loops
}

// Responses returns all times that Answered has got.
func (s *Server) Responses() latency.Snapshot { return s.responses.all.Snapshot() }

// judge returns Symptoms with the fields Response, Slow and SlowOnlyFor.
func (r *responseTimes) judge(now time.Time) (out Symptoms) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var times []time.Duration
	var slowAccounts []string
	sinceGreeting := 0
	for _, t := range r.latest {
		if now.Sub(t.at) < responseLife {
			times = append(times, t.took)
		}
		if now.Sub(t.at) < responseLife && t.took >= SlowResponse {
			slowAccounts = append(slowAccounts, t.account)
		}
		if t.at.After(r.greeting.at) {
			sinceGreeting++
		}
	}
	slices.Sort(times)
	if len(times) > 0 {
		out.Response = times[(len(times)-1)/2]
	}
	if len(times) >= minResponses && out.Response >= SlowResponse {
		out.Slow = out.Response
		if len(slices.Compact(slowAccounts)) == 1 {
			out.SlowOnlyFor = slowAccounts[0]
		}
		return out
	}
	greetingCounts := sinceGreeting < minResponses && now.Sub(r.greeting.at) < responseLife
	if greetingCounts && r.greeting.took >= slowGreeting {
		out.Slow = r.greeting.took
	}
	return out
}

// refusals has the last refusal of each account.
type refusals map[string]refusal

type refusal struct {
	at  time.Time
	err error
	// excused means that the same login has since worked for another account, so the fault is this
	// account's.
	excused bool
}

func (r refusals) add(account string, err error, life time.Duration) {
	now := time.Now()
	maps.DeleteFunc(r, func(_ string, old refusal) bool { return now.Sub(old.at) >= life })
	earlier, known := r[account]
	if known || len(r) < maxFailures {
		r[account] = refusal{at: now, err: err, excused: earlier.excused}
	}
}

func (r refusals) recent(now time.Time, life time.Duration) (out Refusals) {
	var last time.Time
	for account, one := range r {
		if one.excused || now.Sub(one.at) >= life {
			continue
		}
		out.Accounts = append(out.Accounts, account)
		if one.at.After(last) {
			last = one.at
			out.Err = one.err
		}
	}
	return out
}

// An errorKey is a command or a service, as used by one account.
type errorKey struct {
	account string
	service Service
	command string // only for Commands
}

// Completed reports the result of any IMAP command, for Symptoms.Errors.
func (s *Server) Completed(account, command string, r Result) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.noteResult(errorKey{account, Commands, command}, r)
}

// noteResult updates the errors. monitor.mu is held.
func (s *Server) noteResult(op errorKey, r Result) {
	if r.Outcome == OK {
		delete(s.errors, op)
	}
	if r.Outcome != Failed && r.Outcome != Unexplained {
		return
	}
	now := time.Now()
	s.monitor.lastFailure = now
	maps.DeleteFunc(s.errors, func(_ errorKey, old refusal) bool { return now.Sub(old.at) >= failureLife })
	_, known := s.errors[op]
	if known || len(s.errors) < maxFailures {
		s.errors[op] = refusal{at: now, err: r.Err}
	}
}

// recentErrors returns Symptoms.Errors and ErrorServices. monitor.mu is held.
func (s *Server) recentErrors(now time.Time) (Refusals, []Service) {
	latest := make(refusals)
	var affected []Service
	for op, r := range s.errors {
		if r.at.After(latest[op.account].at) {
			latest[op.account] = r
		}
		if now.Sub(r.at) < failureLife && !slices.Contains(affected, op.service) {
			affected = append(affected, op.service)
		}
	}
	return latest.recent(now, failureLife), affected
}

// neverWorked returns Symptoms.NeverWorked, sorted. monitor.mu is held.
func (s *Server) neverWorked(failing []string) []string {
	list := slices.Sorted(slices.Values(failing))
	for op := range s.errors {
		if s.hasWorked(op.service, op.account) {
			list = slices.DeleteFunc(list, func(account string) bool { return account == op.account })
		}
	}
	return list
}

// Limited reports that a login was refused because the account has too many connections. A nil error
// reports a login that has worked.
func (s *Server) Limited(account string, err error) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if err == nil {
		delete(s.limited, account)
		return
	}
	s.limited.add(account, err, limitLife)
}

// MasterLoggedIn reports that the server has accepted or refused the master user for an account.
func (s *Server) MasterLoggedIn(account string, err error) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if err != nil {
		s.masterRefused.add(account, err, masterLife)
		s.monitor.lastFailure = time.Now()
		return
	}
	delete(s.masterRefused, account)
	for other, r := range s.masterRefused {
		r.excused = true
		s.masterRefused[other] = r
	}
}

// UseMaster names the master user's credentials by a fingerprint. Refusals of earlier credentials are
// forgotten.
func (s *Server) UseMaster(fingerprint string) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if fingerprint != s.master {
		s.master = fingerprint
		clear(s.masterRefused)
	}
}

// Symptoms returns the present symptoms.
func (s *Server) Symptoms() Symptoms {
	now := time.Now()
	out := s.responses.judge(now)
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	out.Stuck = s.stuckCommands(now)
	out.StuckInIdle = s.unwatched.recent(now, responseLife).Err != nil
	out.Errors, out.ErrorServices = s.recentErrors(now)
	out.NeverWorked = s.neverWorked(out.Errors.Accounts)
	out.Loops = s.loops
	out.Limited = s.limited.recent(now, limitLife)
	out.MasterRefused = s.masterRefused.recent(now, masterLife)
	out.Incidents = s.frequentIncidents()
	if now.Sub(s.portsExhausted.at) < failureLife {
		out.PortsExhausted = s.portsExhausted.err
	}
	out.Sessions = len(s.sessions)
	if s.certificateEndsSoon(now) {
		out.CertificateEnds = s.validUntil
	}
	out.Checks = s.failedChecks(now)
	out.SlowServices = s.slowServices(now)
	out.Busy = s.busyServices(now)
	out.Recipients = s.waitingRecipients(now)
	return out
}

// certificateEndsSoon waits for the last quarter of a short-lived certificate, which is renewed
// later than certificateWarning. monitor.mu is held.
func (s *Server) certificateEndsSoon(now time.Time) bool {
	lifetime := s.validUntil.Sub(s.validFrom)
	return s.validUntil.Sub(now) < min(certificateWarning, lifetime/4)
}

// failedChecks returns Symptoms.Checks. monitor.mu is held.
func (s *Server) failedChecks(now time.Time) (list []Status) {
	for _, name := range services {
		svc := s.services[name]
		if s.inspectionFails(name, now) {
			list = append(list, Status{Service: name, State: Suspect, Advisory: true, Outcome: svc.inspection.Outcome, Err: svc.inspection.Err})
			continue
		}
		current := svc.checkAt.After(svc.checked) && now.Sub(svc.checkAt) < 2*QuietAfter
		if svc.check.Err == nil || !current {
			continue
		}
		list = append(list, Status{
			Service:        name,
			State:          Suspect,
			Advisory:       true,
			Outcome:        svc.check.Outcome,
			SessionsAnswer: now.Sub(s.lastAnswer(name)) < QuietAfter,
			Err:            svc.check.Err,
		})
	}
	return list
}

// busyServices returns Symptoms.Busy. monitor.mu is held.
func (s *Server) busyServices(now time.Time) (list []Status) {
	crowded := s.crowded.recent(now, limitLife)
	for _, name := range services {
		b := &s.services[name].breaker
		accounts := b.accounts(now.Add(-failureLife))
		onlyBusy := b.mailboxes(func(_ string, f failure) bool { return f.Outcome != Busy }) == 0
		var busy Refusals
		if len(accounts) > 0 && onlyBusy {
			busy = Refusals{Accounts: accounts, Err: b.err}
		}
		if name == IMAP && len(crowded.Accounts) > 1 {
			busy.Accounts = append(busy.Accounts, crowded.Accounts...)
			busy.Err = cmp.Or(busy.Err, crowded.Err)
		}
		if len(busy.Accounts) > 0 {
			list = append(list, Status{Service: name, State: Full, Advisory: true, Accounts: busy.Accounts, Err: busy.Err})
		}
	}
	return list
}

// noteCrowding keeps the logins without room that a success is about to clear from b: a server at its
// limit takes one login whenever a session ends. A server that has restarted has no older session.
// monitor.mu is held.
func (s *Server) noteCrowding(b *breaker) {
	for account, f := range b.failures {
		if f.Outcome == Busy && time.Since(f.last) < limitLife && s.hasSessionBefore(f.last) {
			s.crowded.add(account, b.err, limitLife)
		}
	}
}

// hasSessionBefore reports whether a session is older than t. monitor.mu is held.
func (s *Server) hasSessionBefore(t time.Time) bool {
	for _, loggedIn := range s.sessions {
		if loggedIn.Before(t) {
			return true
		}
	}
	return false
}

// FailsToConnect reports whether the last connection to a service has failed, and that lately.
func (s *Server) FailsToConnect(name Service) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	return s.connectionStatus(name, time.Now(), false).State != Healthy
}

// Checked reports the result of a probe that must have no effect on Statuses.
func (s *Server) Checked(name Service, r Result) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	svc := s.services[name]
	svc.check = r
	svc.checkAt = time.Now()
}

// CheckDue is like ProbeDue, but also true for any other service than IMAP that has been quiet, and
// after a failure that Checked has got.
func (s *Server) CheckDue(name Service) bool {
	s.monitor.mu.Lock()
	svc := s.services[name]
	sinceCheck := time.Since(svc.checkAt)
	retry := svc.check.Err != nil && sinceCheck >= retryEvery || svc.inspection.needsRepetition()
	quiet := name != IMAP && min(sinceCheck, time.Since(svc.checked)) >= QuietAfter
	s.monitor.mu.Unlock()
	return retry || quiet || s.ProbeDue(name)
}
