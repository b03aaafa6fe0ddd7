package auth

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// A Lockout is a delay of a user's logins at an address, after wrong passwords.
type Lockout struct {
	// Address has the clients whose logins are delayed. The zero value means all clients whose address
	// is not known to the user.
	Address netip.Prefix `json:"address,omitzero"`
	// Wait is the time until the next login is checked, in nanoseconds in JSON. Attempts that wait
	// already come first.
	Wait time.Duration `json:"wait"`
	Node string        `json:"node,omitempty"` // in a cluster, each node reports its own delay
}

// maxLockouts is the largest number of results of Lockouts.
const maxLockouts = 20

// Lockouts returns the present delays of a user's logins, the longest first, for the addresses from
// which somebody has tried to log in as this user. If address is valid, it returns only the delay of
// clients with this address. The name is normalised.
func (a *Authenticator) Lockouts(user string, address netip.Addr) []Lockout {
	return a.throttle.lockouts(user, address)
}

// HasLoggedIn reports whether any node remembers a login of the user from the network of an address,
// also from before a restart. The name is normalised.
func (a *Authenticator) HasLoggedIn(user string, address netip.Addr) bool {
	return a.throttle.o.Logins.Known(user, a.throttle.prefix(address))
}

func (t *throttle) lockouts(user string, address netip.Addr) []Lockout {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	var list []Lockout
	if address.IsValid() {
		here := t.lockout(user, t.prefix(address), now)
		if here.Wait > 0 {
			list = append(list, here)
		}
		return list
	}
	everywhere := t.lockout(user, netip.Prefix{}, now)
	if everywhere.Wait > 0 {
		list = append(list, everywhere)
	}
	for _, from := range t.triedFrom(user, now) {
		here := t.lockout(user, from, now)
		if here.Wait > everywhere.Wait {
			list = append(list, here)
		}
	}
	slices.SortFunc(list, func(a, b Lockout) int { return cmp.Compare(b.Wait, a.Wait) })
	return list[:min(len(list), maxLockouts)]
}

// triedFrom returns the addresses at which logins of the user have failed or waited lately.
func (t *throttle) triedFrom(user string, now time.Time) []netip.Prefix {
	var list []netip.Prefix
	add := func(s subject, last time.Time) {
		if s.user == user && s.address.IsValid() && now.Sub(last) < t.o.Window {
			list = append(list, s.address)
		}
	}
	for s, f := range t.userAddresses.All() {
		add(s, f.last)
	}
	for s, last := range t.lastDelayed.All() {
		add(s, *last)
	}
	slices.SortFunc(list, netip.Prefix.Compare)
	return slices.Compact(list)
}

// lockout returns the delay of a new attempt of the user at an address.
func (t *throttle) lockout(user string, from netip.Prefix, now time.Time) Lockout {
	l := Lockout{Address: from}
	a := &attempt{user: user, from: from}
	for _, s := range a.subjects(t.o.Logins.Known(user, from)) {
		f := t.recent(s, now)
		if f == nil || f.excess <= 0 {
			continue
		}
		wait := f.next.Sub(now)
		if active := t.active[s]; active != nil {
			wait += time.Duration(active.delayed) * t.delay(f.excess)
		}
		l.Wait = max(l.Wait, wait)
	}
	return l
}
