package director

import (
	"slices"
	"time"
)

// The voters note the servers that each user has lately used (docs/internals/design/pools.md#user-expiry).

// UserExpiry is how long the use of a server counts after the last connection. For a minute, that server's NFS
// cache may lead to an index log that another server has rotated since. Mail that it notes there is lost.
const UserExpiry = 2 * time.Minute

// maxHistories limits the records of a voter.
const maxHistories = 1_000_000

// A history is a voter's record of the servers that have served one user. No server is in it twice.
type history struct {
	last serverUse
	// hasLeft is set if last has failed for the user, or a node has insisted on another server. last then
	// keeps the user only from the earlier servers.
	hasLeft bool
	// earlier has the servers whose caches are outdated for the user. They expire no later than last.
	earlier []serverUse
}

// A serverUse says until when the use of a server counts.
type serverUse struct {
	server  uint64
	expires instant
}

// outdatedFor returns how long the user must still stay away from a server. h may be nil.
func (h *history) outdatedFor(now instant, server uint64) time.Duration {
	if h == nil {
		return 0
	}
	for _, earlier := range h.earlier {
		if earlier.server == server && now < earlier.expires {
			return time.Duration(earlier.expires - now)
		}
	}
	return 0
}

// keptOn returns the last server if it should be preferred to another one, and otherwise 0. h may be nil.
func (h *history) keptOn(now instant, other uint64) uint64 {
	if h == nil || h.hasLeft && h.outdatedFor(now, other) == 0 {
		return 0
	}
	return h.last.server
}

// before returns the last server unless it is next, and otherwise 0. h may be nil.
func (h *history) before(next uint64) uint64 {
	if h == nil || h.last.server == next {
		return 0
	}
	return h.last.server
}

// admit follows a consent to a server. h may be nil.
func (h *history) admit(server uint64) {
	if h == nil || h.last.server == server {
		return
	}
	h.hasLeft = true
	h.earlier = slices.DeleteFunc(h.earlier, func(use serverUse) bool { return use.server == server })
}

// add notes that a server has served the user until now.
func (h *history) add(now instant, server uint64) {
	if h.last.server != server && now < h.last.expires {
		h.earlier = append(h.earlier, h.last)
	}
	h.earlier = slices.DeleteFunc(h.earlier, func(use serverUse) bool { return use.server == server || now >= use.expires })
	h.last = serverUse{server: server, expires: now.add(UserExpiry)}
	h.hasLeft = false
}

// historyOf returns the history of a user who has not expired, or nil.
func (v *voter) historyOf(now instant, user uint64) *history {
	h := v.histories.Get(user)
	if h == nil || now >= h.last.expires {
		return nil
	}
	return h
}

// noteUse answers askKeep. The question may be late, so it does not count if the user is on another server.
func (v *voter) noteUse(now instant, user, server uint64) {
	if server == 0 {
		if h := v.historyOf(now, user); h != nil {
			h.hasLeft = true
		}
		return
	}
	current := v.serverOf(user)
	if current == 0 || current == server {
		v.histories.Limited(user, maxHistories).add(now, server)
	}
}

// notePrevious answers askPrevious. Only a majority need have heard of a use, and another majority of the
// next one. Without this, a third majority could lack the only voter that knows both.
func (v *voter) notePrevious(now instant, user, server uint64) {
	current := v.serverOf(user)
	h := v.historyOf(now, user)
	isKnown := h != nil && h.last.server == server || h.outdatedFor(now, server) > 0
	switch {
	case current == 0 || current == server || isKnown:
	case h != nil && h.last.server == current:
		h.earlier = slices.DeleteFunc(h.earlier, func(use serverUse) bool { return use.server == server })
		h.earlier = append(h.earlier, serverUse{server: server, expires: h.last.expires})
	default:
		h = v.histories.Limited(user, maxHistories)
		h.add(now, server)
		h.admit(current)
	}
}

// forgetExpired frees the memory of expired users.
func (v *voter) forgetExpired(now instant) {
	for v.histories.Size() > 0 && now >= v.histories.Oldest().last.expires {
		v.histories.RemoveOldest()
	}
}
