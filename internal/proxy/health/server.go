package health

import (
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/network/shortage"
)

const (
	// minAttempts is the number of connections that must fail in a row before users are moved.
	minAttempts = 2
	// slowAfter is how long a connection or a command may wait for an answer before a probe is due.
	slowAfter = 2 * time.Second
	// frozenAfter is how long a command may wait, while no session of the server gets any data,
	// before a server that does not greet counts as frozen and not as full.
	frozenAfter = 10 * time.Second
	// retryEvery is the interval between the probes of a service whose connections fail.
	retryEvery = 2 * time.Second
	// QuietAfter is how long a server may show no sign of life before a probe is due.
	QuietAfter = 10 * time.Second
)

// A Server has the evidence about one server.
type Server struct {
	monitor *Monitor
	key     serverKey
	created time.Time
	changed chan struct{}

	// These are written for each command, so they need no lock. They are times since created, and 0
	// for none.
	heard   atomic.Int64 // the last data in an established IMAP session
	waiting atomic.Int64 // the first command that was sent after heard

	responses responseTimes

	// These are guarded by monitor.mu.
	services              map[Service]*service
	served                Services                    // that have worked for any account, through any node
	lastSuccess           map[Operation]time.Time     // through any node, as far as the others were asked
	ownFailures           lru.Map[string, OwnFailure] // by account; only in a pool
	compared              time.Time                   // see askForSuccesses
	peerDeliveries        map[uint32]peerDelivery     // by request.id
	requests              map[*request]bool
	lastTrial             time.Time // see AdmitDelivery
	stall                 stall
	awaitedWork           map[*work]func() time.Time // mails and QUITs, and since when each is awaited
	abandonedWork         map[work]abandonment
	finishedWork          lru.Map[work, time.Time] // the last successes, which end abandoned work on other nodes
	lastStorageError      time.Time                // see lastStorageAnswer
	judgedByLMTP          bool                     // see SetJudgedByLMTP
	incidents             map[Incident]refusals
	newInboxes            lru.Map[string, newInbox] // by account
	portsExhausted        refusal
	sessions              map[*Session]time.Time // with the time of the login
	abandoned             refusals               // commands without an answer
	unwatched             refusals               // those of them that had kept a session in IDLE
	errors                map[errorKey]refusal
	limited               refusals
	deferred              refusals // see NoteDeferred
	crowded               refusals // see noteCrowding and Session.Dropped
	masterRefused         refusals
	master                string    // see UseMaster
	validFrom, validUntil time.Time // see Secured
	loops                 bool      // see SetLoops
}

// A service has the evidence about one service of a server.
type service struct {
	breaker   breaker
	succeeded time.Time // this node's last success for an account

	connecting time.Time // since when a connection has been waiting for its greeting; may be zero
	checked    time.Time // when the last connection or probe had its result
	attempts   int       // connections that have failed in a row
	since      time.Time // the first of these failures
	last       Result    // the last of them
	accepted   bool      // the server has accepted one of them, so the machine and its listener exist

	check   Result    // see Server.Checked
	checkAt time.Time // when it was reported

	inspection inspection
}

func newServer(m *Monitor, key serverKey) *Server {
	s := &Server{
		monitor:       m,
		key:           key,
		created:       time.Now(),
		changed:       make(chan struct{}, 1),
		services:      map[Service]*service{},
		sessions:      map[*Session]time.Time{},
		requests:      map[*request]bool{},
		lastSuccess:   map[Operation]time.Time{},
		incidents:     map[Incident]refusals{},
		abandoned:     refusals{},
		unwatched:     refusals{},
		errors:        map[errorKey]refusal{},
		limited:       refusals{},
		crowded:       refusals{},
		deferred:      refusals{},
		masterRefused: refusals{},
		awaitedWork:   map[*work]func() time.Time{},
		abandonedWork: map[work]abandonment{},
	}
	for _, name := range services {
		s.services[name] = new(service)
	}
	return s
}

// Upstream returns the name of the server's backend.
func (s *Server) Upstream() string { return s.key.upstream }

// Address returns the address of the server.
func (s *Server) Address() string { return s.key.address }

// Changed gets a value after results that can change the conclusions at once. It is for one receiver.
func (s *Server) Changed() <-chan struct{} { return s.changed }

func (s *Server) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

func (s *Server) stamp() int64 { return int64(max(time.Since(s.created), 1)) }

// timeOf is the reverse of stamp. It returns the zero time for 0.
func (s *Server) timeOf(stamp int64) time.Time {
	if stamp == 0 {
		return time.Time{}
	}
	return s.created.Add(time.Duration(stamp))
}

// Sent reports that an established IMAP session expects an answer.
func (s *Server) Sent() { s.waiting.CompareAndSwap(0, s.stamp()) }

// Heard reports data in an established IMAP session.
func (s *Server) Heard() {
	s.waiting.Store(0)
	s.heard.Store(s.stamp())
}

// LastHeard returns the time of the last call of Heard, or the zero time.
func (s *Server) LastHeard() time.Time { return s.timeOf(s.heard.Load()) }

// Connecting reports that a connection to a service begins. Connected follows.
func (s *Server) Connecting(name Service) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	svc := s.services[name]
	if svc.connecting.IsZero() {
		svc.connecting = time.Now()
	}
}

// Connected reports whether a connection or a probe has got the greeting of a service.
func (s *Server) Connected(name Service, r Result) {
	lacksPorts := shortage.OfPorts(r.Err)
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if lacksPorts {
		s.portsExhausted = refusal{at: time.Now(), err: r.Err}
	}
	if r.Outcome == Neutral {
		return // connecting stays, so a probe finds out what the client did not wait for
	}
	svc := s.services[name]
	svc.connecting = time.Time{}
	svc.checked = time.Now()
	if r.Outcome == OK {
		if svc.attempts > 0 {
			s.notify()
		}
		svc.attempts = 0
		if name == IMAP {
			s.waiting.Store(0) // the server is not frozen: the command is slow, or was abandoned
		}
		return
	}
	if name == IMAP && r.Outcome == Refused {
		delete(s.incidents, DownloadBroken) // a server that has stopped has broken its downloads off for that reason
	}
	if svc.attempts == 0 {
		svc.since = svc.checked
		svc.accepted = false
	}
	svc.attempts++
	svc.last = r
	svc.accepted = svc.accepted || r.Outcome.mayMeanFull() || r.Outcome == Failed
	s.notify()
}

// Served reports the result of a login, a command or a delivery for an account. All names of one
// mailbox must give the same account.
func (s *Server) Served(name Service, account string, r Result) {
	if r.Outcome == Neutral {
		return
	}
	m := s.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	if r.Outcome == Declined && r.AtRcpt && m.served[s.key.upstream].has(name) {
		return // usually spam
	}
	key := accountKey{s.key.upstream, name, account}
	if r.Outcome != OK && m.isGuessed(key) {
		m.recordFailure(key, s, time.Now()) // a pool still tries another server
		return
	}
	now := time.Now()
	svc := s.services[name]
	b := &svc.breaker
	if name != Commands { // these are told apart by Completed
		s.noteResult(errorKey{account: account, service: name}, r)
		s.performed(name, Operation(name), account, r.Outcome)
	}
	if r.Outcome == OK {
		m.recordSuccess(key, s)
		m.addWorked(s.key.upstream, account, name.bit())
		s.served |= name.bit()
		svc.succeeded = now
		s.noteSuccess(Operation(name), now)
		if b.trips > 0 {
			s.notify()
		}
		if name == IMAP {
			s.noteCrowding(b)
		}
		if name == LMTP || name == Commands {
			s.noteFinished(work{account: account, isMail: name == LMTP}, now)
		}
		*b = breaker{}
		return
	}
	if r.Outcome != Declined {
		m.recordFailure(key, s, now)
	}
	if r.Outcome == Failed && r.FromStorage {
		s.lastStorageError = now
	}
	m.lastFailure = now
	b.fail(now, account, r, s.scaleOf(name))
	if b.trips > 0 {
		s.notify()
	}
}

// Statuses returns the services that are not healthy. hasSessions says whether users have
// established sessions on the server: without any, nothing shows that it is merely full.
func (s *Server) Statuses(hasSessions bool) []Status {
	callouts := s.callouts()
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.forgetRefusalsBefore(callouts.Passed)
	now := time.Now()
	greetsForLMTP := s.judgedByLMTP && s.services[LMTP].attempts < minAttempts
	var list []Status
	for _, name := range services {
		sessionsWork := hasSessions && !s.seemsFrozen(now) || greetsForLMTP
		if name == LMTP {
			sessionsWork = now.Sub(s.lastAnswer(LMTP)) < frozenAfter
		}
		status := s.connectionStatus(name, now, sessionsWork)
		if status.State <= Full {
			byResults := s.breakerStatus(name, now, sessionsWork)
			if name == LMTP {
				byResults = withOutage(byResults, callouts)
			}
			status = worse(status, byResults)
		}
		if status.State != Healthy {
			list = append(list, status)
		}
	}
	return s.withHangingDeliveries(list)
}

// lastAnswer returns when an established session has last got data. For LMTP only deliveries count.
// monitor.mu is held.
func (s *Server) lastAnswer(name Service) time.Time {
	if name == LMTP {
		return s.services[LMTP].succeeded
	}
	return s.LastHeard()
}

// worse returns the status with more effect. An advisory status has none, so it hides no other.
func worse(connections, breaker Status) Status {
	if breaker.Advisory && connections.State != Healthy {
		return connections
	}
	if breaker.State > connections.State {
		return breaker
	}
	return connections
}

// isWaiting reports whether a command has had no answer for some time, nor has any other session.
func (s *Server) isWaiting(now time.Time, limit time.Duration) bool {
	since := s.timeOf(s.waiting.Load())
	return !since.IsZero() && now.Sub(since) >= limit
}

// seemsFrozen reports whether more than IMAP's greeting is missing, while no session gets any data. Idle
// sessions expect none, so a silent LMTP port counts too. monitor.mu is held.
func (s *Server) seemsFrozen(now time.Time) bool {
	if s.isWaiting(now, frozenAfter) {
		return true
	}
	if !s.isSilent(IMAP, now) {
		return false
	}
	for c := range s.sessions { // a greeting since its command has cleared s.waiting
		if c.waited(now) >= frozenAfter {
			return true
		}
	}
	return s.isSilent(LMTP, now)
}

// isSilent reports whether a service neither greets nor answers its sessions. monitor.mu is held.
func (s *Server) isSilent(name Service, now time.Time) bool {
	svc := s.services[name]
	return svc.attempts >= minAttempts && svc.last.isTimeout() && now.Sub(s.lastAnswer(name)) >= frozenAfter
}

// connectionStatus judges a service by the last attempts to connect. monitor.mu is held.
func (s *Server) connectionStatus(name Service, now time.Time, sessionsWork bool) Status {
	svc := s.services[name]
	status := Status{Service: name, Outcome: svc.last.Outcome, Err: svc.last.Err}
	status.SessionsAnswer = s.lastAnswer(name).After(svc.since)
	// The listen queue of a full server overflows in the end, and then connections time out.
	machineIsUp := svc.accepted || status.SessionsAnswer
	switch {
	case svc.attempts == 0, now.Sub(svc.checked) > forgetAfter:
		status.State = Healthy
	case svc.attempts < minAttempts:
		status.State = Suspect
	case svc.last.Outcome == Failed:
		status.State = Failing
	case svc.last.Outcome == Unexplained && sessionsWork:
		status.State = Failing
		status.SparesSessions = true
	case svc.last.Outcome != Refused && svc.last.Outcome != Unusable && machineIsUp && sessionsWork:
		status.State = Full
	default:
		status.State = Unreachable
	}
	return status
}

// breakerStatus judges a service by its results for accounts. monitor.mu is held.
func (s *Server) breakerStatus(name Service, now time.Time, sessionsWork bool) Status {
	b := &s.services[name].breaker
	weigh := s.scaleOf(name)
	b.update(now, weigh)
	status := Status{Service: name, Advisory: !b.isOpen(now), Accounts: b.accounts(time.Time{}), Err: b.err}
	status.HalfOpen = status.Advisory && b.trips > 0
	if b.handshake == Unusable {
		status.Outcome = Unusable
	}
	mayBeFull := sessionsWork && b.mayBeFull(weigh)
	switch {
	case !b.hasProblem(weigh):
		status.State = Healthy
	case mayBeFull && b.has(Busy):
		status.State = Full
	default:
		status.State = Failing
		status.SparesSessions = mayBeFull
	}
	return status
}

// ProbeDue reports whether traffic leaves a doubt about a service that a probe can resolve.
func (s *Server) ProbeDue(name Service) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	now := time.Now()
	svc := s.services[name]
	switch {
	case svc.attempts >= minAttempts:
		return now.Sub(svc.checked) >= retryEvery
	case svc.attempts > 0:
		return true
	case !svc.connecting.IsZero() && now.Sub(svc.connecting) >= slowAfter:
		return true
	case name == LMTP && s.judgedByLMTP && s.services[IMAP].attempts > 0:
		return now.Sub(svc.checked) >= retryEvery
	case name == LMTP && s.isSilent(IMAP, now): // see seemsFrozen
		return now.Sub(svc.checked) >= QuietAfter
	case name != IMAP:
		return false // these services are judged when they are used
	case s.isWaiting(now, slowAfter):
		return true
	}
	return now.Sub(s.lastSignOfLife()) >= QuietAfter
}

// HasGreetedSince reports whether the last connection to a service has succeeded, and not before a time.
func (s *Server) HasGreetedSince(name Service, t time.Time) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	svc := s.services[name]
	return svc.attempts == 0 && !svc.checked.Before(t)
}

// KeepsWaiting reports whether a service has repeatedly accepted connections without serving them.
func (s *Server) KeepsWaiting(name Service) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	svc := s.services[name]
	return svc.attempts >= minAttempts && svc.accepted
}

// lastSignOfLife returns when a session has last got data, or a service has last greeted.
// monitor.mu is held.
func (s *Server) lastSignOfLife() time.Time {
	last := s.LastHeard()
	for _, svc := range s.services {
		if svc.attempts == 0 && svc.checked.After(last) {
			last = svc.checked
		}
	}
	return last
}

// Probed lists the services that have a port of their own.
func Probed() []Service { return []Service{IMAP, LMTP, POP3, ManageSieve, Submission} }
