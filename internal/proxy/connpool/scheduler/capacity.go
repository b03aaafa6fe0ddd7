package scheduler

import (
	"maps"
	"time"
)

const (
	// fullDovecotDelay is a little less than the 10 seconds for which a Dovecot without a free process
	// lets a login wait. If it stays full, it then hangs up on further logins at once.
	fullDovecotDelay = 9 * time.Second
	// hangUpUsers is the number of users whose hang-ups within hangUpWindow show a full backend.
	hangUpUsers  = 3
	hangUpWindow = time.Minute
)

// capacity has the signs that a backend has no room for further connections of any user.
type capacity struct {
	hangUps map[string]time.Time // of Dovecot in the logins of these users, since the last successful one

	// The backend's refusals of connections from the node's address.
	firstRefusal time.Time // since a connection has last ended
	lastRefusal  AddressLimit
	logged       bool
	claims       int // logins that make room for a waiting client
}

// An AddressLimit is a refusal of a connection because the node's address has too many.
type AddressLimit struct {
	At   time.Time
	Open int // connections that the node had then
}

// HungUp records that Dovecot has hung up after a user's login has waited for some time. It reports whether
// the backend is probably full. Dovecot also hangs up, at once, if its userdb lacks the user.
func (b *Backend) HungUp(now time.Time, user string, waited time.Duration) (full bool) {
	c := &b.capacity
	if c.hangUps == nil {
		c.hangUps = map[string]time.Time{}
	}
	maps.DeleteFunc(c.hangUps, func(_ string, at time.Time) bool { return now.Sub(at) >= hangUpWindow })
	if len(c.hangUps) < hangUpUsers {
		c.hangUps[user] = now
	}
	return len(c.hangUps) == hangUpUsers || waited >= fullDovecotDelay
}

// LoginSucceeded says that the backend has accepted a login.
func (b *Backend) LoginSucceeded() { b.capacity.hangUps = nil }

// LimitsAddress records a refusal, and reports whether the limit should be logged now. A backend that is
// shutting down also refuses connections, but not for long.
func (b *Backend) LimitsAddress(refusal AddressLimit) (log bool) {
	c := &b.capacity
	if c.firstRefusal.IsZero() {
		c.firstRefusal = refusal.At
	}
	c.lastRefusal = refusal
	log = !c.logged && refusal.At.Sub(c.firstRefusal) >= b.limits.BackoffMax/2
	c.logged = c.logged || log
	return log
}

// AddressLimit returns the last refusal, which is zero if there was none.
func (b *Backend) AddressLimit() AddressLimit { return b.capacity.lastRefusal }

// ConnectionLost says that the backend has closed a connection. So there is room again, and refusals during
// a restart show no limit.
func (b *Backend) ConnectionLost() {
	b.capacity.firstRefusal = time.Time{}
	b.capacity.logged = false
}

// LimitedSince reports whether the backend has refused the node's address after t.
func (b *Backend) LimitedSince(t time.Time) bool {
	return !b.capacity.firstRefusal.IsZero() && b.capacity.lastRefusal.At.After(t)
}

// Claim adds delta to the number of logins that make room for a waiting client.
func (b *Backend) Claim(delta int) { b.capacity.claims += delta }

// RoomClaimed reports whether a background login would take the room that was made for a client.
func (b *Backend) RoomClaimed() bool { return b.capacity.claims > 0 }
