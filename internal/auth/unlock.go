package auth

import (
	"context"
	"net/netip"
	"time"
)

// Unlock makes this node forget the wrong passwords of a user at all addresses, and those of all users
// in a network. Logins that wait because of them go ahead. user is a normalised name or alias; it may be
// empty, and network may be zero.
//
// It reports whether there were any. It also returns the addresses at which the user has tried to log
// in, and which are still throttled as a whole: they may be a guesser's.
func (a *Authenticator) Unlock(ctx context.Context, user string, network netip.Prefix) (found bool, stillThrottled []netip.Prefix) {
	return a.throttle.unlock(a.ownerOf(ctx, user), network)
}

func (t *throttle) unlock(user string, network netip.Prefix) (found bool, stillThrottled []netip.Prefix) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	var tried []netip.Prefix
	if user != "" {
		tried = t.triedFrom(user, now)
	}
	found = t.forgetFailures(now, func(s subject) bool {
		return user != "" && s.user == user || network.Overlaps(s.address)
	})
	for _, from := range tried {
		f := t.recent(subject{scope: scopeAddress, address: from}, now)
		if f != nil && f.excess > 0 && !t.o.Logins.Known(user, from) {
			stillThrottled = append(stillThrottled, from)
		}
	}
	return found, stillThrottled[:min(len(stillThrottled), maxLockouts)]
}

// forgetFailures removes the failures of the matching subjects, and reports whether any were recent.
func (t *throttle) forgetFailures(now time.Time, matches func(subject) bool) (found bool) {
	for _, counts := range []*table[subject, failures]{t.userAddresses, t.users, t.addresses} {
		for s, f := range counts.All() {
			if !matches(s) {
				continue
			}
			if now.Sub(f.last) < t.o.Window {
				found = true
			}
			counts.Remove(s)
			t.wakeNext(s)
		}
	}
	return found
}
