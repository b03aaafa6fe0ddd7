package director

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A server whose storage hangs does all its work when that returns. A user who had left would then
// have processes on two servers, and could lose the mail of either. So a user with unanswered work
// stays, on all nodes (docs/internals/design/pools.md#unanswered-work).

// An unansweredWork describes the work that a server has not answered, for one node or for all.
type unansweredWork struct {
	groups   map[uint64]bool // the keys of the users, or domains, that must stay
	accounts map[uint64]bool // the keys of the users whose work it is
	// stalled has the keys of the first users in health.Unanswered.Stalled, and stalledSince is
	// when their oldest work was sent.
	stalled      []uint64
	stalledSince time.Time
}

func newUnansweredWork() unansweredWork {
	return unansweredWork{groups: map[uint64]bool{}, accounts: map[uint64]bool{}, stalledSince: time.Now()}
}

// A workReport has the parts of a node's unansweredWork that report.Unanswered lacks.
type workReport struct {
	Accounts   []uint64      `json:"accounts,omitempty"` // only if they differ from the groups
	Stalled    []uint64      `json:"stalled,omitempty"`
	StalledFor time.Duration `json:"stalled_for,omitempty"`
}

func (w *unansweredWork) report() (r workReport) {
	if !maps.Equal(w.accounts, w.groups) {
		r.Accounts = slices.Sorted(maps.Keys(w.accounts))
	}
	if len(w.stalled) > 0 {
		r.Stalled = w.stalled
		r.StalledFor = time.Since(w.stalledSince)
	}
	return r
}

// addReport adds the work of another node at the server with this hash.
func (w *unansweredWork) addReport(r *report, server uint64) {
	groups := r.Unanswered[server]
	for _, key := range groups {
		w.groups[key] = true
	}
	details := r.Work[server]
	accounts := details.Accounts
	if len(accounts) == 0 {
		accounts = groups
	}
	for _, key := range accounts {
		w.accounts[key] = true
	}
	w.stalled = firstStalled(slices.Concat(w.stalled, details.Stalled))
	since := r.received.Add(-details.StalledFor)
	if len(details.Stalled) > 0 && since.Before(w.stalledSince) {
		w.stalledSince = since
	}
}

// readUnanswered updates server.ownWork. d.mu is held, or it could undo keepForAbandonedWork.
func (d *Director) readUnanswered(s *server) {
	unanswered := s.health.Unanswered()
	own := newUnansweredWork()
	for _, account := range unanswered.Accounts {
		group := d.groupOf(s.pool, account)
		if d.wasMovedFrom(group, s) {
			s.health.ForgetLeft(account) // for the next reading
		}
		own.groups[group.key] = true
		own.accounts[hashOf(s.pool, account)] = true
	}
	for _, account := range unanswered.Stalled {
		own.stalled = append(own.stalled, hashOf(s.pool, account))
	}
	own.stalled = firstStalled(own.stalled)
	own.stalledSince = unanswered.StalledSince
	if !maps.Equal(own.accounts, s.ownWork.accounts) || !slices.Equal(own.stalled, s.ownWork.stalled) {
		pause.Wake(d.statusDue)
	}
	s.ownWork = own
	s.lastAnswer = unanswered.LastAnswer
}

// wasMovedFrom reports whether an administrator has given a user or domain another server than s. d.mu is held.
func (d *Director) wasMovedFrom(group *user, s *server) bool {
	target := cmp.Or(d.Decided(Moved+s.pool+"/"+group.name), d.chosenFor(group))
	return target != s.id && d.serverNamed(target) != nil && d.InUse(target)
}

// sumUnanswered updates server.work. d.mu is held.
func (d *Director) sumUnanswered(s *server) {
	sum := s.ownWork
	sum.groups = maps.Clone(sum.groups)
	sum.accounts = maps.Clone(sum.accounts)
	for _, r := range d.view.reports {
		sum.addReport(&r, s.hash)
	}
	if !maps.Equal(sum.groups, s.work.groups) && !d.InUse(s.id) {
		pause.Wake(d.moveDue) // the drain may take further users
	}
	s.work = sum

	hasWork := len(sum.groups) > 0
	s.health.SetJudgedByLMTP(hasWork && s.hasLMTP)
	if hasWork {
		s.health.FollowUnanswered()
	}
}

// forgetWorkIfGone ends this node's abandoned work at a server that is dead or marked as down.
// d.mu is held.
func (d *Director) forgetWorkIfGone(s *server) {
	if d.isGone(s) && len(s.ownWork.groups) > 0 {
		s.health.ForgetAbandoned()
		d.readUnanswered(s)
		d.sumUnanswered(s)
	}
}

func (d *Director) isGone(s *server) bool { return s.dead() || d.isDown(s) }

// keepForAbandonedWork follows the last connection of u, and reports whether u must stay. It does not
// wait for readUnanswered, because the user may ask for a server at once. d.mu is held.
func (d *Director) keepForAbandonedWork(u *user) (stays bool) {
	s := u.server
	if !s.health.HasAbandoned(u.name) {
		return false
	}
	group := cmp.Or(u.domain, u)
	if group.relocated && d.draining(u) && s.keepsAgain(u) {
		s.health.ForgetInterrupted(u.name)
		d.readUnanswered(s)
		d.sumUnanswered(s)
		return s.health.HasAbandoned(u.name)
	}
	s.ownWork.groups[group.key] = true
	s.ownWork.accounts[u.key] = true
	s.work.groups[group.key] = true
	s.work.accounts[u.key] = true
	pause.Wake(d.statusDue)
	return true
}

// keepsAgain notes that a drain has abandoned a command of u, and reports whether it has done so in
// an earlier attempt too. The server has answered the user in between, so it is merely slower than
// a move. The drain would otherwise log in there without end.
func (s *server) keepsAgain(u *user) bool {
	first, found := s.keptInDrain[u.key]
	if !found {
		s.keptInDrain[u.key] = u.notice
	}
	return found && first != u.notice
}

// withUnansweredWork adds the draining servers at which u has unanswered work. The caller must not
// change the result. d.mu is held.
func (d *Director) withUnansweredWork(u *user, p *pool, list []choice) []choice {
	for _, s := range p.servers {
		if s.work.groups[u.key] && !s.dead() && d.Decided(State+s.id) == Draining {
			list = append(slices.Clip(list), choice{server: s})
		}
	}
	return list
}

// Unanswered returns how many users have unanswered work at a server (UPSTREAM/ADDRESS), and
// whether it hangs.
func (d *Director) Unanswered(id string) (users int, hangs bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.serverNamed(id)
	if s == nil || d.isGone(s) {
		return 0, false
	}
	return len(s.work.accounts), s.hangs
}

// StaysForAnswer reports whether a server of a pool has unanswered work of an account, or of the
// domain that moves with it.
func (d *Director) StaysForAnswer(pool, address, name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.serverNamed(pool + "/" + address)
	return s != nil && !d.isGone(s) && s.work.groups[d.groupOf(pool, name).key]
}
