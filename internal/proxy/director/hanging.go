package director

import (
	"slices"
	"time"
)

// A server hangs if the work of several accounts is stalled there. It keeps its users and gets no
// others. If the shared storage pauses, users would otherwise move to servers that hang too.

const (
	// minStalled is the number of accounts from which a server hangs. One account can be stuck for
	// a reason of its own.
	minStalled = 2
	// longHang is the time after which a hang is more than a few slow requests.
	longHang = time.Minute
	// resumeSpread prolongs a long hang. Otherwise users would fail over just as their processes
	// resume.
	resumeSpread = 30 * time.Second
)

// firstStalled returns as many different accounts as a hang needs. It changes its argument.
func firstStalled(accounts []uint64) []uint64 {
	slices.Sort(accounts)
	accounts = slices.Compact(accounts)
	return accounts[:min(len(accounts), minStalled)]
}

// updateHang sets server.hangs. reported means that another node has found a hang. d.mu is held.
func (d *Director) updateHang(s *server, reported bool) {
	if s.hangsFor() >= longHang {
		s.lastLongHang = time.Now()
	}
	hangs := s.isStalled() || s.isResuming() || reported
	if hangs && !s.hangs {
		d.o.Log.Warn().Str("server", s.id).Msg("a server of a pool hangs for several users: nobody fails over from it or to it")
	}
	s.hangs = hangs
}

// isStalled reports whether enough accounts are stalled for a hang, on all nodes together.
func (s *server) isStalled() bool { return len(s.work.stalled) == minStalled }

// isResuming reports whether a long hang has only just ended, or still lasts.
func (s *server) isResuming() bool { return time.Since(s.lastLongHang) < resumeSpread }

// hangsFor returns how long the server has been hanging without any answer from its storage, or 0.
// Operators must not be told to kill a server that only has some slow Sieve scripts.
func (s *server) hangsFor() time.Duration {
	if !s.isStalled() {
		return 0
	}
	return min(time.Since(s.work.stalledSince), time.Since(s.lastAnswer))
}

// mustStay reports whether u may not fail over from its server s. d.mu is held.
func (d *Director) mustStay(u *user, s *server) bool { return s.hangs || s.work.groups[u.key] }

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
