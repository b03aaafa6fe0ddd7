package auth

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/auth/sharedlogins"
	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/clientnet"
	"github.com/starling-mail/starling/internal/base/defaults"
)

// ThrottleOptions configure the delays after wrong passwords. Zero values mean the defaults.
type ThrottleOptions struct {
	Disabled bool
	// Base is the delay after the first wrong password; each further one doubles it. Default 500 ms.
	Base time.Duration
	// Max is the longest delay. An attempt that has waited so long for its turn is refused. Default
	// 15 s.
	Max time.Duration
	// Window is the time after which wrong passwords are forgotten, counted from the last one of the
	// user or address. Default 15 minutes.
	Window time.Duration
	// Known is the time for which an address counts as known to a user after a successful login
	// there. Wrong passwords of other users there, or of anybody at other addresses, do not delay the
	// user at a known address. Default 30 days.
	Known time.Duration
	// Exempt are addresses that many users share, such as the address of a webmail server. A wrong
	// password at such an address counts only against the user, not against the address.
	Exempt []netip.Prefix
	// Size is the largest number of users whose wrong passwords are counted. The same limit applies
	// to the number of addresses. Default 20,000.
	Size int
	// Logins, if set, has the known addresses instead of the field Known, and lets the nodes of a
	// cluster throttle as one.
	Logins *sharedlogins.Memory
}

const (
	// addressAllowance is the number of wrong passwords at an address that cause no delay for other
	// users there, since several people may share the address. It is also the number of a user's wrong
	// passwords at a known address that cause no delay there.
	addressAllowance = 10
	// userAllowance is the number of addresses with wrong passwords of a user before the user's
	// logins are delayed at all addresses except known ones. Up to this number, a wrong password
	// delays only logins at the same address.
	userAllowance = 4
	// rememberedGuesses is the number of wrong passwords that are recognised when they come again.
	rememberedGuesses = 8
)

// A throttle delays a login after wrong passwords of the same user at the same address, of any user
// at that address, or of the same user at many addresses. Only different passwords count: a device
// with an old password repeats it, and a guesser learns nothing from a repetition.
//
// A password that is being checked counts as wrong until the check ends, so a guesser gains nothing
// by opening many connections. This file counts failures; throttlewait.go lets attempts start.
type throttle struct {
	o ThrottleOptions

	mu            sync.Mutex
	userAddresses *table[subject, failures]
	addresses     *table[subject, failures]
	users         *table[subject, failures] // counts each address once, however many passwords were wrong
	active        map[subject]*activity     // only subjects with attempts that run or wait

	// lastDelayed has the time when a user at an address last had to wait, for Lockouts. It is a table
	// of its own: a refused attempt costs nothing, so it must not push out failures.
	lastDelayed *table[subject, time.Time]
}

// A scope is a kind of subject.
type scope string

const (
	scopeUserAddress scope = "user at address"
	scopeAddress     scope = "address"
	scopeUser        scope = "user"
)

// A subject is a user, an address or a user at an address, whose wrong passwords are counted.
type subject struct {
	scope   scope
	user    string
	address netip.Prefix
}

// String returns the name of the subject in leases. All nodes must agree on it.
func (s subject) String() string { return string(s.scope) + " " + s.address.String() + " " + s.user }

// failures are the recent wrong passwords of a subject.
type failures struct {
	excess int // number of different wrong passwords minus the allowance; 0 or less: no delay
	last   time.Time
	next   time.Time // the earliest time of the next attempt

	guesses [rememberedGuesses]uint64 // the latest wrong passwords, see attempt.guess
	oldest  uint8                     // index in guesses
	repeat  time.Time                 // the earliest time of the next attempt with one of guesses
}

// An attempt is one login. After throttle.wait has returned it, the caller must end it with
// succeeded, failed, abandoned, dropped or undecided.
type attempt struct {
	user     string
	from     netip.Prefix
	guess    uint64 // part of the password's fingerprint; never 0
	repeated bool   // the password was wrong a short time ago

	running []subject           // the subjects for which the attempt counts as in progress
	lease   *sharedlogins.Lease // nil unless the attempt was delayed in a cluster
}

func (a *attempt) subject(s scope) subject {
	switch s {
	case scopeUser:
		return subject{scope: s, user: a.user}
	case scopeAddress:
		return subject{scope: s, address: a.from}
	}
	return subject{scope: s, user: a.user, address: a.from}
}

func newThrottle(o ThrottleOptions) *throttle {
	o.Base = cmp.Or(o.Base, defaults.AuthThrottleBase)
	o.Max = cmp.Or(o.Max, defaults.AuthThrottleMax)
	o.Window = cmp.Or(o.Window, defaults.AuthThrottleWindow)
	o.Known = cmp.Or(o.Known, defaults.AuthThrottleKnown)
	o.Size = cmp.Or(o.Size, defaults.AuthThrottleSize)
	const passwordLife = 0 // the throttle uses only the addresses
	o.Logins = cmp.Or(o.Logins, sharedlogins.New(passwordLife, o.Known))
	t := &throttle{
		o:             o,
		userAddresses: newTable[subject, failures](o.Size),
		addresses:     newTable[subject, failures](o.Size),
		users:         newTable[subject, failures](o.Size),
		active:        make(map[subject]*activity),
		lastDelayed:   newTable[subject, time.Time](o.Size),
	}
	if !o.Disabled {
		o.Logins.OnFailure(t.failedElsewhere)
	}
	return t
}

func (t *throttle) table(s scope) *table[subject, failures] {
	switch s {
	case scopeUser:
		return t.users
	case scopeAddress:
		return t.addresses
	}
	return t.userAddresses
}

// recent returns the failures of a subject, or nil if it has none within ThrottleOptions.Window.
func (t *throttle) recent(s subject, now time.Time) *failures {
	f := t.table(s.scope).Get(s)
	if f == nil || now.Sub(f.last) >= t.o.Window {
		return nil
	}
	return f
}

// allowance returns the number of a subject's first failures that cause no delay.
func allowance(s scope, knownAddress bool) int {
	switch {
	case s == scopeUser:
		return userAllowance
	case s == scopeAddress:
		return addressAllowance
	case knownAddress: // of a user at an address
		return addressAllowance
	}
	return 0
}

// delay returns the delay after excess failures beyond the allowance.
func (t *throttle) delay(excess int) time.Duration {
	return backoff.Delay(t.o.Base, t.o.Max, excess)
}

// failuresWithGuess returns the failures that have the attempt's password, or nil if it was not
// wrong lately.
func (t *throttle) failuresWithGuess(a *attempt, now time.Time) *failures {
	for _, s := range []scope{scopeUserAddress, scopeUser} {
		f := t.recent(a.subject(s), now)
		if f != nil && slices.Contains(f.guesses[:], a.guess) {
			return f
		}
	}
	return nil
}

// failed ends an attempt with a wrong password.
func (t *throttle) failed(a *attempt) { t.failedWith(a, a.guess) }

// abandoned ends an attempt whose client has hung up during the check. It counts as a wrong password.
// A right password in the cache is accepted at once, so a guesser could otherwise hang up after a
// moment, and never be counted.
func (t *throttle) abandoned(a *attempt) {
	t.failedWith(a, rand.Uint64()) // the password may be right, and must not reach other nodes
}

// dropped ends an attempt whose client has left a queue after a cache miss. It counts as a wrong
// password, but only once, since mail programs retry. The password may be right, so its fingerprint
// stays on this node.
func (t *throttle) dropped(a *attempt) {
	if t.o.Disabled {
		return
	}
	isNew := t.failedHere(a, a.guess)
	if isNew {
		t.o.Logins.AddFailure(sharedlogins.Failure{User: a.user, From: a.from, Guess: rand.Uint64()})
	}
}

// failedWith ends an attempt, and counts guess as its wrong password on all nodes.
func (t *throttle) failedWith(a *attempt, guess uint64) {
	if t.o.Disabled {
		return
	}
	t.o.Logins.AddFailure(sharedlogins.Failure{User: a.user, From: a.from, Guess: guess})
	t.failedHere(a, guess)
}

// failedHere is failedWith for this node alone. It reports whether the guess was no repetition.
func (t *throttle) failedHere(a *attempt, guess uint64) (isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isNew = t.countFailure(&attempt{user: a.user, from: a.from, guess: guess, repeated: a.repeated})
	if t.o.Logins.Nodes() > 1 {
		t.awaitOtherFailures(a.running)
	}
	t.finish(a)
	a.lease = nil // it expires: other nodes may not know of the failure yet
	return isNew
}

// awaitOtherFailures holds back the next attempts of subjects, until the wrong passwords that other
// nodes have checked at the same time are counted here too.
func (t *throttle) awaitOtherFailures(subjects []subject) {
	now := time.Now()
	for _, s := range subjects {
		if f := t.recent(s, now); f != nil {
			f.next = later(f.next, now.Add(min(sharedlogins.Latency, t.o.Base)))
		}
	}
}

// failedElsewhere counts a wrong password that another node has checked.
func (t *throttle) failedElsewhere(f sharedlogins.Failure) {
	const maxNameWithDomain = 2 * MaxNameLen
	if len(f.User) > maxNameWithDomain { // the tables limit the number of names, not their length
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.countFailure(&attempt{user: f.User, from: f.From, guess: f.Guess})
}

// countFailure counts a wrong password for its subjects, unless it is repeated.
func (t *throttle) countFailure(a *attempt) (isNew bool) {
	now := time.Now()
	userAtAddress := t.recent(a.subject(scopeUserAddress), now)
	// Another attempt may have failed with the same password since a.repeated was set.
	if a.repeated || t.failuresWithGuess(a, now) != nil {
		if userAtAddress != nil {
			userAtAddress.last = now // remember the password as long as a device repeats it
		}
		return false
	}
	t.add(a, scopeUserAddress, 1, now)
	if a.user != "" {
		newAddresses := 0
		if userAtAddress == nil {
			newAddresses = 1
		}
		t.add(a, scopeUser, newAddresses, now)
	}
	if a.from.IsValid() {
		t.add(a, scopeAddress, 1, now)
	}
	return true
}

// add adds n to the excess of one of the attempt's subjects, and remembers the password. If the last
// failure is older than ThrottleOptions.Window, the count starts again.
func (t *throttle) add(a *attempt, s scope, n int, now time.Time) {
	f := t.table(s).at(a.subject(s))
	if now.Sub(f.last) >= t.o.Window { // also for the first failure
		knownAddress := t.o.Logins.Known(a.user, a.from)
		*f = failures{excess: -allowance(s, knownAddress)}
	}
	f.excess += n
	f.last = now
	f.next = later(f.next, now.Add(t.delay(f.excess)))
	f.guesses[f.oldest] = a.guess
	f.oldest = (f.oldest + 1) % rememberedGuesses
}

// succeeded ends an attempt with the right password of the given user. The address becomes known to
// the user. It also becomes known to the aliases, since other nodes may not know yet to which user
// they belong. The failures stay, as they may come from a guesser at the same address.
func (t *throttle) succeeded(a *attempt, user string, aliases ...string) {
	if t.o.Disabled {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if a.repeated {
		t.forgetGuess(a) // the password has become right
	}
	t.widen(a, user)
	t.o.Logins.AddKnown(user, a.from) // all exempt addresses count as one
	for _, alias := range aliases {
		if alias != user {
			t.o.Logins.AddKnown(alias, a.from)
		}
	}
	t.withdraw(a)
}

// forgetGuess removes the attempt's password from the remembered wrong ones.
func (t *throttle) forgetGuess(a *attempt) {
	for {
		f := t.failuresWithGuess(a, time.Now())
		if f == nil {
			return
		}
		f.guesses[slices.Index(f.guesses[:], a.guess)] = 0
	}
}

// undecided ends an attempt that was no wrong password. If the attempt has ended already, it does
// nothing.
func (t *throttle) undecided(a *attempt) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.withdraw(a)
}

// withdraw ends an attempt, so that no other attempt waits for it, on any node.
func (t *throttle) withdraw(a *attempt) {
	t.finish(a)
	if a.lease != nil {
		t.o.Logins.Release(*a.lease)
		a.lease = nil
	}
}

// prefix returns the network that counts as one address. The result is invalid for exempt
// addresses, and for clients on a Unix socket, which have no address.
func (t *throttle) prefix(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	if !a.IsValid() || slices.ContainsFunc(t.o.Exempt, func(p netip.Prefix) bool { return p.Contains(a) }) {
		return netip.Prefix{}
	}
	return clientnet.Of(a)
}
