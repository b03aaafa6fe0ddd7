package director

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// hashOf returns a number for a user or a server. It is never 0, and the same on all nodes. Two users
// with the same hash would only have to use the same server.
func hashOf(parts ...string) uint64 {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return max(binary.BigEndian.Uint64(sum[:]), 1)
}

// DefaultWeight is the weight of a server for which administrators have set no other, and MaxWeight the
// highest one.
const DefaultWeight, MaxWeight = 100, 1_000_000

// WeightOf returns the weight of a server according to the value of its decision.
func WeightOf(decision string) int {
	if w, err := strconv.Atoi(decision); err == nil && w >= 0 {
		return min(w, MaxWeight)
	}
	return DefaultWeight
}

// A choice is a server that a user may get.
type choice struct {
	*server
	weight int
	chosen bool // by an administrator, although the user may be elsewhere; see pool.usable
}

// score orders the servers for a user by weighted rendezvous hashing: the lowest wins. A server gets its share
// of users by weight, and if it is added or removed, only its own users move.
func (c choice) score(u *user) float64 {
	if c.chosen {
		return 0
	}
	x := u.key ^ c.hash // mixed as in splitmix64
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	x ^= x >> 31
	weight := max(c.weight, 1) // a server of weight 0 competes only with its equals
	return -math.Log((float64(x>>11)+0.5)/(1<<53)) / float64(weight)
}

// best returns the server with the lowest score. Servers with a problem come last. The list must not be empty.
func best(u *user, list []choice) choice {
	return slices.MinFunc(list, func(a, b choice) int {
		return cmp.Or(cmp.Compare(a.conditionFor(u), b.conditionFor(u)), cmp.Compare(a.score(u), b.score(u)))
	})
}

// without returns the servers that do not match. The caller must not change the result.
func without(list []choice, match func(choice) bool) []choice {
	if !slices.ContainsFunc(list, match) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), match)
}

// withoutUnlessAll is without, unless all servers match.
func withoutUnlessAll(list []choice, match func(choice) bool) []choice {
	if rest := without(list, match); len(rest) > 0 {
		return rest
	}
	return list
}

func (c choice) hasZeroWeight() bool { return c.weight == 0 }

// withoutZeroWeights leaves out the servers of weight 0, unless there are no others.
func withoutZeroWeights(list []choice) []choice { return withoutUnlessAll(list, choice.hasZeroWeight) }

// eligible returns the allowed servers that u may get as a new user. A server of weight 0 is only for the users
// whom an administrator has put there, unless all servers in use have that weight. d.mu is held.
func (d *Director) eligible(u *user, allowed []choice) []choice {
	hasWeight := func(c choice) bool { return !c.hasZeroWeight() }
	if len(allowed) <= 1 || !slices.ContainsFunc(d.pools[u.pool].inUse, hasWeight) {
		return allowed
	}
	return without(allowed, func(c choice) bool { return c.hasZeroWeight() && !c.chosen })
}

// homeOf returns the server that the hash and the weights give u, whatever its state. It returns nil if
// the pool is gone. d.mu is held.
func (d *Director) homeOf(u *user) *server {
	p := d.pools[u.pool]
	if p == nil || len(p.servers) == 0 {
		return nil
	}
	p.update(d.o.Decisions, d.o.Decisions.changes())
	byScore := func(a, b choice) int { return cmp.Compare(a.score(u), b.score(u)) }
	return slices.MinFunc(withoutZeroWeights(p.all), byScore).server
}

// choose returns the server for a user whom no node has connected, or nil if the user must wait for outdated
// caches to expire. insists means that an administrator's order overrides these. candidates must not be empty.
// The caller has read them, because decisions can change at any moment. d.mu is held.
func (d *Director) choose(u *user, candidates []choice, recent recentUse) (s *server, insists bool) {
	allowed := d.allowed(u)
	if len(allowed) == 0 {
		return candidates[0].server, true
	}
	if u.domain != nil || len(allowed) == 1 && d.hasJustBeenMoved(u, allowed[0].server) {
		return allowed[0].server, true
	}
	current := without(allowed, func(c choice) bool { return recent.isOutdated(c.server) })
	if own := d.unfinishedOn(u, current, recent.last); own != nil {
		return own, false
	}

	eligible := d.withoutExcluded(u, d.eligible(u, allowed))
	list := without(eligible, func(c choice) bool { return recent.isOutdated(c.server) })
	last := d.serverWithHash(u.pool, recent.last)
	anyWorks := slices.ContainsFunc(list, func(c choice) bool { return c.condition < failing })
	if !anyWorks && d.isWithdrawn(last, recent.last) {
		return best(u, withoutHanging(eligible)).server, true
	}
	if len(list) == 0 {
		return find(current, recent.last), false
	}
	next := best(u, withoutHanging(list))
	if find(list, recent.last) != nil && !next.chosen && last.keeps(u, next.server) {
		return last, false
	}
	return next.server, false
}

// isWithdrawn reports whether an administrator has drained the server with this hash, or has marked it as down.
// s is nil if a reload has removed it since. d.mu is held.
func (d *Director) isWithdrawn(s *server, hash uint64) bool {
	if s != nil {
		return !d.InUse(s.id)
	}
	for id := range d.vacancyEnds {
		if hashOf(id) == hash {
			return !d.InUse(id)
		}
	}
	return false
}

// unfinishedOn returns the server in a list from which u may not fail over, or nil. last is recentUse.last.
// d.mu is held.
func (d *Director) unfinishedOn(u *user, list []choice, last uint64) *server {
	for _, c := range list {
		if c.work.groups[u.key] {
			return c.server
		}
	}
	for _, c := range list {
		if c.hangs && (c.hash == last || last == 0 && c.server == d.homeOf(u)) {
			return c.server
		}
	}
	return nil
}

// keeps reports whether the last server keeps a user who would otherwise get the server next.
func (s *server) keeps(u *user, next *server) bool {
	if s.worksFor(u) {
		return true
	}
	nextIsBetter := !next.hangs && next.conditionFor(u) < s.conditionFor(u)
	return !nextIsBetter
}

// worksFor reports whether no node finds the server full, and it fails neither for all users nor for u.
func (s *server) worksFor(u *user) bool {
	isFull := slices.ContainsFunc(s.statuses, func(status health.Status) bool { return conditionOf(status) == full })
	return !isFull && s.condition < failing && !s.health.FailedFor(u.name)
}
