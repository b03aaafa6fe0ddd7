package director

import (
	"context"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// A condition is the effect of a server's health on its users. Worse conditions are greater.
type condition uint8

const (
	healthy  condition = iota
	suspect            // a connection has just failed: new users prefer other servers
	full               // at its limit: also, users who still wait for the server get another one
	degraded           // POP3, ManageSieve or submission fails: also, users leave for whom it fails
	failing            // logins, commands or deliveries fail: also, users leave after any server error
	dead               // IMAP cannot be reached: all users leave at once
)

// conditionOf returns the effect of one service's status.
func conditionOf(status health.Status) condition {
	switch {
	case status.Advisory, status.State == health.Healthy:
		return healthy
	case status.State == health.Suspect:
		return suspect
	case status.State == health.Full, status.SparesSessions:
		return full
	case !status.Service.Essential():
		return degraded
	case status.Service == health.IMAP && status.State == health.Unreachable && status.Outcome != health.Unusable:
		return dead
	}
	return failing
}

// isRetried reports whether a service has made its server failing, and is being tried again.
func isRetried(status health.Status) bool {
	status.Advisory = false
	return status.HalfOpen && conditionOf(status) == failing
}

// A server is one server of a pool, as this node sees it. The fields after stop are guarded by
// Director.mu.
type server struct {
	pool    string
	address string
	id      string // UPSTREAM/ADDRESS
	hash    uint64 // of id
	health  *health.Server
	stop    context.CancelFunc

	probe            Probe
	hasLMTP          bool                             // see Pool
	probes           map[health.Service]chan struct{} // those in progress; each is closed at its end
	passthrough      int                              // Holds with a session of another service than IMAP
	statuses         []health.Status                  // at the last assessment; never changed in place
	observed         condition                        // according to statuses
	condition        condition                        // observed, or a worse one that another node reports
	unreachableSince time.Time                        // zero unless server.unreachable
	lastFailing      time.Time                        // see noteCondition; zero after returnAfter
	othersProbed     time.Time                        // see probeOthers
	lastDead         time.Time
	cutOff           []string // the users who were there when it died; nil while it lives
	isolated         bool     // the fault is this node's: after isolatedAfter, another node still reaches the server

	replacesInboxes bool      // according to any node
	hangs           bool      // according to any node
	lastLongHang    time.Time // see resumeSpread

	ownWork    unansweredWork // of this node
	work       unansweredWork // of all nodes
	lastAnswer time.Time      // see health.Unanswered
	// keptInDrain has the users whom the present drain has had to leave there, by their keys. The
	// Notice identifies the attempt. See keepsAgain.
	keptInDrain map[uint64]*ending.Notice

	lastServed           time.Time // the end of the last connection that it has served through this node
	vacancyEndsElsewhere time.Time // the latest one that another node has reported
	isVacated            bool      // at the last assessment; see Director.vacatedFor
	lastWait, waitEnds   time.Time // see Director.noteWait
	awaitedUntil         time.Time // see Director.noteRefusal
	awaitedFrom          uint64    // the hash of the removed server
}

// newServer returns a server, and watches its health until server.stop. d.mu is held.
func (d *Director) newServer(pool, address string) *server {
	s := &server{pool: pool, address: address, id: pool + "/" + address}
	s.hash = hashOf(s.id)
	s.health = d.o.Health.Pin(pool, address)
	s.ownWork = newUnansweredWork()
	s.work = newUnansweredWork()
	s.keptInDrain = map[uint64]*ending.Notice{}
	s.probes = map[health.Service]chan struct{}{}
	ctx, stop := context.WithCancel(d.ctx)
	s.stop = stop
	d.start(func(context.Context) { d.watchServer(ctx, s) })
	return s
}

func (s *server) dead() bool { return s.condition == dead }

// unreachable reports whether this node gets no new IMAP connections. The server need not be dead.
func (s *server) unreachable() bool { return s.status(health.IMAP).State == health.Unreachable }

// isUnusable reports whether a service fails with health.Unusable, which may be this node's fault.
func (s *server) isUnusable(service health.Service) bool {
	return s.status(service).Outcome == health.Unusable
}

// hasSessions reports whether this node has established sessions on the server. A Hold for IMAP does
// not show that: it outlasts the idle connections that are closed while a greeting is late.
func (s *server) hasSessions() bool {
	return s.passthrough > 0 || s.health.HasSessions()
}

// status returns the status of a service at the last assessment.
func (s *server) status(service health.Service) health.Status {
	return statusOf(s.statuses, service)
}

func statusOf(list []health.Status, service health.Service) health.Status {
	for _, status := range list {
		if status.Service == service {
			return status
		}
	}
	return health.Status{Service: service}
}

// reachable reports whether IMAP answers, or is merely full.
func (s *server) reachable() bool {
	state := s.status(health.IMAP).State
	return state != health.Suspect && state != health.Unreachable
}

// conditionFor returns the condition for a user who needs a server. A server on which the account
// has just failed ranks as full, behind suspect ones, so that the login tries another one.
func (s *server) conditionFor(u *user) condition {
	if s.health.FailedFor(u.name) {
		return max(s.condition, full)
	}
	return s.condition
}

// assessEvery is the interval at which the passing of time is applied to a server's health.
const assessEvery = 500 * time.Millisecond

// watchServer keeps the condition of a server up to date, and starts the probes that are due.
func (d *Director) watchServer(ctx context.Context, s *server) {
	for ctx.Err() == nil {
		d.mu.Lock()
		d.readUnanswered(s)
		d.assess(s)
		d.forgetWorkIfGone(s)
		d.failOver(s)
		for _, service := range health.Probed() {
			if s.health.ProbeDue(service) {
				d.startProbe(s, service)
			}
		}
		d.mu.Unlock()
		sleep(ctx, assessEvery, s.health.Changed())
	}
}

// assess derives the condition of a server from its health and from the reports of the other nodes,
// and acts on a change. d.mu is held.
func (d *Director) assess(s *server) {
	peers := d.reportsOn(s)
	d.sumUnanswered(s)
	d.updateHang(s, peers.hangs)
	s.health.UpdateStall()
	statuses := s.health.Statuses(s.hasSessions() || peers.serving)
	d.logStatuses(s, statuses)
	observed := healthy
	for _, status := range statuses {
		observed = max(observed, conditionOf(status))
	}
	// A server that hangs gives no error that would end its retry.
	retryHangs := (peers.retried || slices.ContainsFunc(statuses, isRetried)) && s.health.HasLateRequests()
	if retryHangs || s.health.HasFaultyStorage() {
		observed = max(observed, failing)
	}
	replacesInboxes := peers.replacesInboxes || s.health.ReplacesInboxes()
	if observed != s.observed || replacesInboxes != s.replacesInboxes {
		pause.Wake(d.statusDue)
	}
	before := s.condition
	s.statuses = statuses
	s.observed = observed
	s.replacesInboxes = replacesInboxes
	s.condition = max(observed, peers.condition)

	if !s.dead() {
		s.cutOff = nil
	} else if before != dead {
		s.cutOff = d.usersOn(s)
	}
	d.noteCondition(s)
	d.noteVacancy(s)
	if !s.unreachable() {
		s.unreachableSince = time.Time{}
	} else if s.unreachableSince.IsZero() {
		s.unreachableSince = time.Now()
	}
	s.isolated = s.unreachable() && peers.reachable && time.Since(s.unreachableSince) > isolatedAfter
	wasVacated := s.isVacated
	s.isVacated = d.vacatedFor(s) > 0
	if s.condition != before || wasVacated && !s.isVacated {
		pause.Wake(d.moveDue)
	}
	if s.condition >= full && before < full {
		d.redirectWaitingUsers(s)
	}
}

// usersOn returns the names of the users whom this node holds on a server. d.mu is held.
func (d *Director) usersOn(s *server) (names []string) {
	for _, u := range d.users {
		if u.server == s && u.connected && !u.isDomain() {
			names = append(names, u.name)
		}
	}
	return names
}

// noteCondition remembers when a server has last been dead or failing. The services of a dead server return
// one after the other, which is no new failure. d.mu is held.
func (d *Director) noteCondition(s *server) {
	switch {
	case s.unreachable():
		s.lastDead = time.Now()
	case s.condition == failing && time.Since(s.lastDead) > patientTimeout:
		s.lastFailing = time.Now()
	case !s.lastFailing.IsZero() && time.Since(s.lastFailing) >= returnAfter:
		s.lastFailing = time.Time{}
		pause.Wake(d.moveDue)
	}
}

// isolatedAfter is the time in which other nodes notice a dead server too, even without traffic.
const isolatedAfter = health.QuietAfter + probeTimeout

// peerOpinion sums up the reports of the other nodes about one server.
type peerOpinion struct {
	reachable       bool
	serving         bool
	retried         bool
	replacesInboxes bool
	hangs           bool
	// condition is never dead: a node that alone cannot reach a server turns clients away instead.
	condition condition
}

// reportsOn returns the opinion of the other nodes about a server. d.mu is held.
func (d *Director) reportsOn(s *server) (peers peerOpinion) {
	for _, r := range d.view.reports {
		peers.reachable = peers.reachable || slices.Contains(r.Reachable, s.hash)
		peers.serving = peers.serving || slices.Contains(r.Serving, s.hash)
		peers.retried = peers.retried || slices.Contains(r.Retried, s.hash)
		peers.replacesInboxes = peers.replacesInboxes || slices.Contains(r.ReplacingInboxes, s.hash)
		peers.hangs = peers.hangs || slices.Contains(r.Hanging, s.hash)
		if slices.Contains(r.Degraded, s.hash) {
			peers.condition = max(peers.condition, degraded)
		}
		if slices.Contains(r.Failing, s.hash) {
			peers.condition = failing
		}
	}
	return peers
}

// redirectWaitingUsers ends the logins that still wait for a server, so that they try a better one.
// d.mu is held.
func (d *Director) redirectWaitingUsers(s *server) {
	if s.dead() {
		return // all its users are moved
	}
	for _, u := range d.users {
		if u.server == s && !u.connected && d.hasBetterServer(u, full) {
			u.lose(errFull)
		}
	}
}

// hasBetterServer reports whether the condition of u's server is limit or worse, while u may use a
// server whose condition is better than limit. d.mu is held.
func (d *Director) hasBetterServer(u *user, limit condition) bool {
	if !u.granted || u.leaving || u.server.condition < limit {
		return false
	}
	return slices.ContainsFunc(d.failoverTargets(u, u.server), func(c choice) bool { return c.condition < limit })
}

// logStatuses logs the services whose state differs from the last assessment. d.mu is held.
func (d *Director) logStatuses(s *server, statuses []health.Status) {
	for _, status := range statuses {
		if status.State < health.Full || status.State == s.status(status.Service).State {
			continue
		}
		line := d.o.Log.Warn().Err(status.Err).Str("server", s.id).Str("service", string(status.Service))
		switch {
		case status.State == health.Full:
			line.Msg("a server of a pool is full: it keeps its sessions, and new users get another one")
		case conditionOf(status) == dead:
			line.Msg("a server of a pool does not answer: its users get another one")
		default:
			line.Msg("a service of a pool's server fails")
		}
	}
	for _, before := range s.statuses {
		if before.State >= health.Full && statusOf(statuses, before.Service).State < health.Full {
			d.o.Log.Info().Str("server", s.id).Str("service", string(before.Service)).
				Msg("a server of a pool answers again")
		}
	}
}
