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

func (t *throttle) lockouts(user string, address netip.Addr) (list []Lockout) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	var elsewhere time.Duration // the delay at all unknown addresses
	add := func(from netip.Prefix) {
		wait := time.Duration(0)
		for _, f := range t.queues(&attempt{user: user, from: from}, now) {
			wait = max(wait, f.next.Sub(now)+time.Duration(f.waiting)*t.delay(f))
		}
		if wait > elsewhere {
			list = append(list, Lockout{Address: from, Wait: wait})
		}
	}
	if address.IsValid() {
		add(t.prefix(address))
		return list
	}
	if add(netip.Prefix{}); len(list) > 0 {
		elsewhere = list[0].Wait
	}
	for key, f := range t.userAddresses.All() {
		if key.user == user && key.address.IsValid() && now.Sub(later(f.last, f.delayed)) < t.o.Window {
			add(key.address)
		}
	}
	slices.SortFunc(list, func(a, b Lockout) int { return cmp.Compare(b.Wait, a.Wait) })
	return list[:min(len(list), maxLockouts)]
}
