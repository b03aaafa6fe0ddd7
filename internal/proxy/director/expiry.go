package director

import (
	"cmp"
	"fmt"
	"time"
)

// This file tells the voters which server has served a user, and applies their answers. A user's home is the
// server that the hash and the weights give. Any other one is a substitute.

// A recentUse is the part of a user's history that the voters have told this node.
type recentUse struct {
	last     uint64               // the hash of the last server, or 0
	outdated map[uint64]time.Time // until when, by the hash of a server
}

// learn takes the votes of the last round, and reports whether they have brought news.
func (r *recentUse) learn(u *user) (isNews bool) {
	if u.keptOn != 0 && u.keptOn != r.last {
		r.last = u.keptOn
		isNews = true
	}
	if u.outdatedFor > 0 && !r.isOutdated(u.server) {
		r.markOutdated(u.server.hash, min(u.outdatedFor, UserExpiry))
		isNews = true
	}
	return isNews
}

func (r *recentUse) markOutdated(server uint64, wait time.Duration) {
	if r.outdated == nil {
		r.outdated = map[uint64]time.Time{}
	}
	r.outdated[server] = time.Now().Add(wait)
}

func (r *recentUse) isOutdated(s *server) bool {
	until, ok := r.outdated[s.hash]
	return ok && time.Now().Before(until)
}

// remaining returns the time until the first of the outdated servers may be used again.
func (r *recentUse) remaining() time.Duration {
	shortest := UserExpiry
	for _, until := range r.outdated {
		if wait := time.Until(until); wait > 0 {
			shortest = min(shortest, wait)
		}
	}
	return shortest
}

// localUse returns the history of u according to this node's voter. d.mu is held.
func (d *Director) localUse(now instant, u *user) (recent recentUse) {
	d.voting.Lock()
	defer d.voting.Unlock()
	h := d.voter.historyOf(now, u.key)
	if h == nil {
		return recent
	}
	for _, earlier := range h.earlier {
		recent.markOutdated(earlier.server, h.outdatedFor(now, earlier.server))
	}
	if !h.hasLeft || len(h.earlier) > 0 {
		recent.last = h.last.server
	}
	return recent
}

// errOutdatedCache returns the reason why a user gets no server yet. It blames no server: all may work, if a
// voter has missed the user's last move.
func errOutdatedCache(wait time.Duration) error {
	return fmt.Errorf("the user has just left each server that is available, and may return only in %v",
		wait.Round(time.Second))
}

// Served reports that the server has let the user in, or has stored a mail. Only then do the voters note
// it. It may be called after Release.
func (h *Hold) Served() {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	h.u.served = true
	if h.u.holds == 0 {
		h.d.updateExpiry(h.u)
	}
}

// Refused reports that the server has refused an account that has worked before. If the user is there only
// because it has not expired yet, the result is true: a later attempt gets another server. It may be called
// after Release.
func (h *Hold) Refused() (getsAnother bool) {
	d := h.d
	d.mu.Lock()
	defer d.mu.Unlock()
	group := cmp.Or(h.u.domain, h.u)
	if !group.kept || h.u.served {
		return false
	}
	if wait := time.Until(group.mayReturnAt); wait > 0 {
		d.noteWait(h.u.server, wait)
	} else {
		group.kept = false
	}
	h.u.server.health.Avoid(group.name)
	d.send(task{kind: askKeep, user: group.key})
	return true
}

// AwaitsReturn reports whether the user would be on another server if that one's cache were not outdated.
func (h *Hold) AwaitsReturn() bool {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	group := cmp.Or(h.u.domain, h.u)
	if !h.u.served && time.Now().Before(group.mayReturnAt) {
		return true
	}
	// A user with sessions would have left a failing server too.
	return h.u.server.condition == failing && h.d.targetsOutdatedFor(group, h.u.server) > 0
}

// updateExpiry tells the voters the result of a user's connections. They note the home too, because the next
// node may have other servers or weights. d.mu is held.
func (d *Director) updateExpiry(u *user) {
	group := cmp.Or(u.domain, u)
	s := u.server
	isUnanswered := d.keepForAbandonedWork(u)
	if u.served || isUnanswered {
		d.send(task{kind: askKeep, user: group.key, server: s.hash})
		s.lastServed = time.Now()
		d.noteVacancy(s)
	}
	hasFailed := u.leaving || !u.served && s.health.FailedFor(u.name) // other nodes do not know of it
	if hasFailed && !d.mustStay(group, s) && s != d.homeOf(group) {
		d.send(task{kind: askKeep, user: group.key})
	}
}
