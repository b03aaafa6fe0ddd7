package director

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

// maxConsents limits the memory of a voter to some 400 MB.
const maxConsents = 10_000_000

// A voter remembers its consents. It has no clock, lock or network. Every node runs one, but a node
// asks only the voters in a list.
//
// Invariant: all sessions that have a user have the same server for this user.
type voter struct {
	// own are this node's terms.
	own terms
	// The voter gives no consent before silentUntil: consents of its last process may count for as
	// long as silence, which is the longest lease and pause that it may have promised.
	silentUntil instant
	silence     time.Duration
	settled     bool // see isSettled; never reset

	sessions map[uint64]*session  // by request.node
	consents int                  // sum of len(users) of all sessions
	left     map[uint64]departure // users whose pause has not ended, by hash
	leaving  []departure          // includes all values of left, the oldest first

	histories lru.Map[uint64, history] // by user
}

// A session has the consents for one node. All end together, unless the node renews them.
type session struct {
	id      uint64
	number  uint64            // of the last request; only grows
	until   instant           // only grows, and is later than the node's link.until
	promise time.Duration     // the lease and pause from which until results
	terms   terms             // of the last request
	users   map[uint64]uint64 // the server of each user
}

// A departure is the pause of a user who has left a server.
type departure struct {
	user, server uint64
	until        instant
}

func newVoter(now instant, silence time.Duration) *voter {
	return &voter{
		silentUntil: now.add(silence),
		silence:     silence,
		settled:     silence == 0,
		sessions:    map[uint64]*session{},
		left:        map[uint64]departure{},
	}
}

var errOutdated = errors.New("a later request has been answered already")

// answer answers a request. Before the caller sends the reply, it must save the result of promised.
func (v *voter) answer(now instant, r *request) (reply, error) {
	v.forget(now)
	s := v.sessions[r.node]
	if s == nil {
		s = &session{id: max(rand.Uint64(), 1), users: map[uint64]uint64{}}
		v.sessions[r.node] = s
	} else if r.number <= s.number { // otherwise a late release could end a new consent
		return reply{}, errOutdated
	}
	s.terms = r.terms
	s.number = r.number
	if until := now.add(s.terms.Lease); until >= s.until { // the node may not get this reply
		s.until, s.promise = until, s.terms.Lease+s.terms.Pause
	}
	out := reply{session: s.id, votes: make([]vote, len(r.questions))}
	if now < v.silentUntil {
		out.session = 0
	}
	for _, s := range v.sessions {
		if list := s.terms.Voters; len(list) > 0 && !hasList(out.lists, list) {
			out.lists = append(out.lists, list)
		}
	}
	for i, q := range r.questions {
		out.votes[i] = v.vote(now, s, q)
	}
	return out, nil
}

func hasList(lists [][]string, list []string) bool {
	return slices.ContainsFunc(lists, func(l []string) bool { return slices.Equal(l, list) })
}

func (v *voter) vote(now instant, s *session, q question) vote {
	server := v.serverOf(q.user)
	switch q.kind {
	case askRelease:
		if _, ok := s.users[q.user]; !ok {
			break
		}
		delete(s.users, q.user)
		v.consents--
		v.depart(now, departure{q.user, server, now.add(s.terms.Pause)})
	case askKeep:
		v.noteUse(now, q.user, q.server)
	case askPrevious:
		v.notePrevious(now, q.user, q.server)
	case askConsentUnlessKept:
		last := v.historyOf(now, q.user).keptOn(now, q.server)
		if server == 0 && last != 0 && last != q.server {
			return vote{kept, last}
		}
		return v.consent(now, s, q, server)
	case askConsentUnlessOutdated:
		wait := v.historyOf(now, q.user).outdatedFor(now, q.server)
		if server == 0 && wait > 0 {
			return vote{outdated, uint64(wait)}
		}
		return v.consent(now, s, q, server)
	case askConsent:
		return v.consent(now, s, q, server)
	case askServer:
		if server != 0 {
			return vote{inUse, server}
		}
		if last := v.historyOf(now, q.user).keptOn(now, q.server); last != 0 {
			return vote{kept, last}
		}
	case askOutdated:
		if wait := v.historyOf(now, q.user).outdatedFor(now, q.server); wait > 0 {
			return vote{outdated, uint64(wait)}
		}
	}
	return vote{kind: none}
}

// consent answers askConsent. server is the result of serverOf.
func (v *voter) consent(now instant, s *session, q question, server uint64) vote {
	left, hasLeft := v.left[q.user]
	pausing := hasLeft && left.server != q.server && now < left.until
	h := v.historyOf(now, q.user)
	switch {
	case server != 0 && server != q.server:
		return vote{inUse, server}
	case s.users[q.user] == q.server:
		return vote{yes, h.before(q.server)}
	case now < v.silentUntil, pausing, v.consents >= maxConsents:
		return vote{kind: later}
	}
	h.admit(q.server)
	s.users[q.user] = q.server
	v.consents++
	return vote{yes, h.before(q.server)}
}

// serverOf returns the server of a user, or 0.
func (v *voter) serverOf(user uint64) uint64 {
	for _, s := range v.sessions {
		if server := s.users[user]; server != 0 {
			return server
		}
	}
	return 0
}

// depart begins the pause of a user, unless another node still has the user on the server.
func (v *voter) depart(now instant, d departure) {
	if now < d.until && v.serverOf(d.user) == 0 {
		v.left[d.user] = d
		v.leaving = append(v.leaving, d)
	}
}

// forget removes everything whose time is over.
func (v *voter) forget(now instant) {
	v.forgetExpired(now)
	for node, s := range v.sessions {
		if now > s.until {
			v.consents -= len(s.users)
			delete(v.sessions, node)
			for user, server := range s.users {
				v.noteUse(now, user, server) // the node cannot say any more whether it has served the user
				v.depart(now, departure{user, server, s.until.add(s.terms.Pause)})
			}
		}
	}
	for len(v.leaving) > 0 && now > v.leaving[0].until {
		oldest := v.leaving[0]
		v.leaving = v.leaving[1:]
		if v.left[oldest.user] == oldest { // otherwise the user has left again since
			delete(v.left, oldest.user)
		}
	}
}

// promised returns how long the voter would have to be silent after a restart.
func (v *voter) promised(now instant) time.Duration {
	longest := v.own.Lease + v.own.Pause
	if now < v.silentUntil {
		longest = max(longest, v.silence)
	}
	for _, s := range v.sessions {
		longest = max(longest, s.promise)
	}
	return longest
}

// isSettled reports whether the voter votes, and all nodes have asked it about their users. Only
// then can another voter stop without ending sessions.
func (v *voter) isSettled(now instant) bool {
	if v.settled || now < v.silentUntil {
		return v.settled
	}
	for _, s := range v.sessions {
		if !s.terms.Complete && now < min(s.until, v.silentUntil.add(s.terms.reliedOn())) {
			return false
		}
	}
	v.settled = true
	return true
}
