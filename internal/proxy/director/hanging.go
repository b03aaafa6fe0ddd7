package director

import (
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A server whose storage hangs does all its work when that returns. A user who had failed over would then have
// processes on two servers, and could lose the mail of either. So a hanging server keeps its users and gets no
// others, and any server keeps the users whose requests it has not answered.

const (
	// longHang is the time after which a hang is more than a few slow requests.
	longHang = time.Minute
	// resumeSpread is the time in which all servers notice that the storage is back. Otherwise the first one
	// would get the users of the others, just as their processes there resume.
	resumeSpread = 30 * time.Second
	// maxQuietHang is how long a hang lasts without any request that would show its end.
	maxQuietHang = 15 * time.Minute
)

// A hang follows the results of health.Server.HangsSince.
type hang struct {
	now      bool      // the server hangs
	began    time.Time // the earliest result while the hang lasts
	lastLate time.Time // when the result last was not zero
	lastLong time.Time // when the server last hung after longHang
	answered time.Time // see health.Server.LastStorageAnswer
}

// update takes the latest results. hasUnanswered means that the server may still do work for some users.
func (h *hang) update(since, answered time.Time, hasUnanswered bool) {
	if !h.lasts() {
		h.began = since
	}
	h.answered = answered
	isLate := !since.IsZero()
	if isLate {
		h.lastLate = time.Now()
	}
	h.now = isLate || hasUnanswered && h.outlastsRequests()
	if h.now && time.Since(h.began) >= longHang {
		h.lastLong = time.Now()
	}
}

// outlastsRequests reports whether a long hang goes on, although its requests have timed out.
func (h *hang) outlastsRequests() bool {
	isLong := h.now && h.lastLate.Sub(h.began) >= longHang
	return isLong && h.answered.Before(h.lastLate) && time.Since(h.lastLate) < maxQuietHang
}

// lasts reports whether the server hangs, or has only just resumed.
func (h *hang) lasts() bool { return h.now || time.Since(h.lastLong) < resumeSpread }

// duration returns how long the server has been hanging without any answer from its storage, or 0. Operators
// must not be told to kill a server that only has some slow Sieve scripts.
func (h *hang) duration() time.Duration {
	if !h.now {
		return 0
	}
	return min(time.Since(h.began), time.Since(h.answered))
}

// setHangs sets server.hangs. The log explains why users do not fail over. d.mu is held.
func (d *Director) setHangs(s *server, hangs bool) {
	if hangs && !s.hangs {
		d.o.Log.Warn().Str("server", s.id).Msg("a server of a pool hangs for several users: nobody fails over from it or to it")
	}
	s.hangs = hangs
	s.health.SetHangs(hangs)
}

// setUnanswered takes the result of health.Server.Unanswered. d.mu is held.
func (d *Director) setUnanswered(s *server, accounts []string) {
	if s.dead() || d.isDown(s) {
		s.health.ForgetUnanswered()
		accounts = nil
	}
	keys := make(map[uint64]bool)
	for _, account := range accounts {
		keys[d.groupOf(s.pool, account).key] = true
	}
	if !maps.Equal(keys, s.unanswered) {
		pause.Wake(d.statusDue)
	}
	s.unanswered = keys
}

// addUnanswered does not wait for setUnanswered, because the user may ask for a server at once. d.mu is held.
func (d *Director) addUnanswered(s *server, key uint64) {
	s.unanswered[key] = true
	pause.Wake(d.statusDue)
}

// isUnanswered reports whether a server may still do work for u, according to any node. d.mu is held.
func (d *Director) isUnanswered(u *user, s *server) bool {
	if s.unanswered[u.key] {
		return true
	}
	for _, r := range d.view.reports {
		if _, found := slices.BinarySearch(r.Unanswered[s.hash], u.key); found {
			return true
		}
	}
	return false
}

// mustStay reports whether u may not fail over from its server s. d.mu is held.
func (d *Director) mustStay(u *user, s *server) bool { return s.hangs || d.isUnanswered(u, s) }

// withoutHanging leaves out the hanging servers, unless no server remains or an administrator has chosen them.
// The caller must not change the result.
func withoutHanging(list []choice) []choice {
	return withoutUnlessAll(list, func(c choice) bool { return c.hangs && !c.chosen })
}

// failoverTargets returns the servers to which a failure of its own server s may send u. d.mu is held.
func (d *Director) failoverTargets(u *user, s *server) []choice {
	if d.mustStay(u, s) {
		return nil
	}
	list := slices.Clone(d.eligible(u, d.allowed(u)))
	return slices.DeleteFunc(list, func(c choice) bool { return c.hangs })
}
