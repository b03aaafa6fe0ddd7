package ending

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
)

// CheckInterval is the time between two checks of a Plan's sessions.
const CheckInterval = 50 * time.Millisecond

// A Plan is the planned end of some sessions. If several Plans have a session, the first one that is due ends
// it. Any number of goroutines may use a Plan.
type Plan struct {
	o         Options
	graceEnds time.Time // for readmitted sessions

	mu          sync.Mutex
	policy      policy
	members     map[Session]*member
	checking    bool // a check is scheduled
	hasAdmitted bool // now or earlier
	progress    Progress
}

// A member is a session that has not ended yet.
type member struct {
	user       string
	began      time.Time // zero while the end is postponed
	writes     Activity  // the count of Work.state at the beginning
	hasWritten bool
	grace      time.Duration // from began
	readmitted bool
	stoppedAt  time.Time // zero until then
	stay       *Stay     // gets the session if it is idle in time; may be nil
}

// Progress describes a Plan at its last check.
type Progress struct {
	// Admitting means that the wait is long enough to let new sessions begin meanwhile. Their end is
	// postponed while it lasts. They get no new grace period afterwards.
	Admitting bool
	// Overdue has the sorted names of the users whose work has outlasted Options.Grace.
	Overdue []string
	// Forced means that a connection was closed before it had ended by itself.
	Forced bool

	emptySince time.Time // zero while there are sessions
}

// DoneFor reports whether the Plan has had no session for this time.
func (p Progress) DoneFor(d time.Duration) bool {
	return !p.emptySince.IsZero() && time.Since(p.emptySince) >= d
}

// Options configure a Plan.
type Options struct {
	Reason Reason
	// Grace is the time for work that cannot be repeated safely. 0: the default of server.grace_period.
	Grace time.Duration
	// Began is set if the sessions were readmitted while another node's Plan was waiting. Grace counts
	// from then.
	Began time.Time
	Log   zerolog.Logger
}

// NewPlan returns a Plan without sessions. It has a timer only while it has some.
func NewPlan(cause Cause, o Options) *Plan {
	o.Grace = cmp.Or(o.Grace, defaults.ServerGracePeriod)
	if policies[cause].noGrace {
		o.Grace = 0
	}
	return &Plan{
		o:           o,
		graceEnds:   cmp.Or(o.Began, time.Now()).Add(o.Grace),
		policy:      policies[cause],
		members:     map[Session]*member{},
		hasAdmitted: !o.Began.IsZero(),
		progress:    Progress{emptySince: time.Now()},
	}
}

// Reason returns Options.Reason.
func (p *Plan) Reason() Reason { return p.o.Reason }

// Urgent reports whether the Plan waits for no work, because of its cause or after Force.
func (p *Plan) Urgent() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.policy.urgent
}

// Progress returns the present state.
func (p *Plan) Progress() Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.progress
}

// Add begins the end of a session, unless the Plan has it already. An idle one is told to leave before Add
// returns.
func (p *Plan) Add(s Session) {
	if act := p.add(s, nil); act != nil {
		act()
	}
}

// AddRelocatable is Add for a session that joins a Stay instead of ending, if it is idle now or before it is too
// late for new work.
func (p *Plan) AddRelocatable(s Session, stay *Stay) {
	if stay.Has(s) {
		return
	}
	if act := p.add(s, stay); act != nil {
		act()
	}
}

func (p *Plan) add(s Session, stay *Stay) (act func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.members[s]; m != nil {
		m.stay = stay
		return nil
	}
	if s.Work().Ended() {
		return nil
	}
	m := &member{user: s.User(), stay: stay}
	p.members[s] = m
	p.progress.emptySince = time.Time{}
	if !p.checking {
		p.checking = true
		time.AfterFunc(CheckInterval, p.check)
	}
	return p.advance(s, m, time.Now())
}

// Force turns the planned end into an urgent one, also for sessions that are added later.
func (p *Plan) Force() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.policy.urgent = true
	p.progress.Admitting = false
	p.progress.Overdue = nil
}

// Len returns the number of remaining sessions.
func (p *Plan) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.members)
}

// Sessions returns the remaining sessions of a user.
func (p *Plan) Sessions(user string) (list []Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for s, m := range p.members {
		if m.user == user {
			list = append(list, s)
		}
	}
	return list
}

// Cancel lets the sessions go on that were not told to leave yet.
func (p *Plan) Cancel() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for s, m := range p.members {
		if m.stoppedAt.IsZero() {
			s.Work().state.And(^uint32(closing | downloadsEnd)) // another Plan sets them and the reason again
			s.Work().reason.Store(nil)
			delete(p.members, s)
		}
	}
}

func (p *Plan) check() {
	for _, act := range p.advanceAll() {
		act()
	}
}

// advanceAll returns the calls that are due. They must be made without the lock.
func (p *Plan) advanceAll() (acts []func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for s, m := range p.members {
		if act := p.advance(s, m, now); act != nil {
			acts = append(acts, act)
		}
	}
	p.noteDelays(now)
	p.checking = len(p.members) > 0
	if p.checking {
		time.AfterFunc(CheckInterval, p.check)
	} else {
		p.progress.emptySince = now
	}
	return acts
}

// noteDelays updates Progress.Admitting and Progress.Overdue. mu is held.
func (p *Plan) noteDelays(now time.Time) {
	var overdue []string
	p.progress.Admitting = false
	for _, m := range p.members {
		if m.began.IsZero() || !m.stoppedAt.IsZero() {
			continue
		}
		waited := now.Sub(m.began)
		if p.policy.admits(waited, p.o.Grace, m.readmitted) {
			p.hasAdmitted = true
			p.progress.Admitting = true
		}
		if waited > p.o.Grace {
			overdue = append(overdue, m.user)
		}
	}
	slices.Sort(overdue)
	p.progress.Overdue = slices.Compact(overdue)
}

// advance takes the next step for one session. It returns the call that is due, or nil. mu is held.
func (p *Plan) advance(s Session, m *member, now time.Time) (act func()) {
	w := s.Work()
	switch {
	case w.Ended():
		delete(p.members, s)
	case m.stay.Has(s):
		p.spare(s)
	case m.began.IsZero() && p.progress.Admitting: // postponed
	case m.stoppedAt.IsZero():
		return p.judge(s, m, now)
	case p.mustClose(m, now):
		delete(p.members, s)
		w.End()
		p.progress.Forced = true
		return func() { s.Close() }
	}
	return nil
}

// judge marks a session as stopped if its time has come. It returns the call that is due, or nil. mu is held.
func (p *Plan) judge(session Session, m *member, now time.Time) (act func()) {
	w := session.Work()
	w.reason.CompareAndSwap(nil, &p.o.Reason)
	state := w.load() // before the time of the last answer, which is set first
	writes := state / oneWrite
	if m.began.IsZero() {
		m.began = now
		m.writes = writes
		m.readmitted = p.hasAdmitted
		m.grace = p.graceFrom(now)
	}
	silence := now.Sub(w.Active())
	if state&Downloading != 0 {
		silence = min(silence, now.Sub(session.(Downloader).LastSent()))
	}
	s := newStatus(state&activities, now.Sub(m.began), silence, m.grace)
	m.hasWritten = m.hasWritten || writes != m.writes || s.unrepeatable()
	s.hasWritten = m.hasWritten
	if p.policy.keeps(s, m.grace) {
		if s.waited >= closesAfter(m.grace, s.hasWritten) {
			w.state.Or(uint32(closing))
		}
		if !p.policy.endsDownloads(s, m.grace) {
			return nil
		}
		w.state.Or(uint32(downloadsEnd))
		if state&Running != 0 && state&Downloading != 0 {
			return session.(Downloader).EndDownload
		}
		return nil
	}
	if m.stay != nil && p.policy.isIdle(s, m.grace) && m.stay.accepts(state) {
		if m.stay.join(w, state) { // otherwise the next check judges the new activity
			p.spare(session)
		}
		return nil
	}
	next := state | stopped
	if p.policy.urgent {
		next |= urgent
	}
	if !w.state.CompareAndSwap(uint32(state), uint32(next)) {
		return nil // the next check judges the new activity
	}
	m.stoppedAt = now
	switch {
	case p.policy.urgent:
	case s.unrepeatable():
		p.o.Log.Warn().Str("user", m.user).Str("reason", string(p.o.Reason)).
			Msg("ending a session whose changes have not finished in time (server.grace_period)")
	case state&Downloading != 0 && s.waited > 0: // otherwise it has ended long ago
		p.warnOfDownload(m)
	}
	return func() { session.Leave(p.o.Reason) }
}

func (p *Plan) warnOfDownload(m *member) {
	p.o.Log.Warn().Str("user", m.user).Str("reason", string(p.o.Reason)).
		Msg("ending a session whose download has not finished in time (server.grace_period)")
}

// WarnOfDownloads logs the sessions that are still Downloading. The caller is about to close them.
func (p *Plan) WarnOfDownloads() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for s, m := range p.members {
		w := s.Work()
		if w.Activity()&Downloading != 0 && !w.Stopped() && !w.Ended() {
			p.warnOfDownload(m)
		}
	}
}

// spare removes a session that has joined a Stay. mu is held.
func (p *Plan) spare(s Session) {
	s.Work().state.And(^uint32(downloadsEnd))
	s.Work().reason.CompareAndSwap(&p.o.Reason, nil)
	delete(p.members, s)
}

// graceFrom returns the grace period of a session whose end begins now. A readmitted one gets the rest of
// the first period, but no less time than a download. mu is held.
func (p *Plan) graceFrom(now time.Time) time.Duration {
	if !p.hasAdmitted {
		return p.o.Grace
	}
	rest := max(p.graceEnds.Sub(now), MinTime)
	return min(rest, p.o.Grace)
}

// mustClose reports whether the goodbye of a session has taken too long. Thousands of idle clients may get
// theirs at once, so they have MinTime. mu is held.
func (p *Plan) mustClose(m *member, now time.Time) bool {
	if now.Sub(m.stoppedAt) < GoodbyeTime {
		return false
	}
	return p.policy.urgent || p.policy.awaits&Running == 0 && now.Sub(m.began) >= MinTime
}
