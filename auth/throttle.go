package auth

import (
	"cmp"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/logins"
	"github.com/starling-mail/starling/internal/pause"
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
	// Logins, if set, has the known addresses instead of the field Known, and carries wrong passwords
	// between the nodes of a cluster.
	Logins *logins.Memory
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
	// maxWaiting is the largest number of attempts that wait for the same turn. Further ones are
	// refused immediately.
	maxWaiting = 100
)

// A throttle delays a login after wrong passwords of the same user at the same address, of any user
// at that address, or of the same user at many addresses. Only different passwords count: a device
// with an old password repeats it, and a guesser learns nothing from a repetition.
//
// While logins are delayed, only one attempt runs at a time, so a guesser gains nothing by opening
// many connections. After a right password, the next attempt need not wait.
type throttle struct {
	o ThrottleOptions

	mu            sync.Mutex
	userAddresses *table[userAddress, failures]
	addresses     *table[netip.Prefix, failures]
	users         *table[string, failures] // counts each address once, whatever the number of wrong passwords there
	moved         chan struct{}            // closed and replaced when an attempt ends that was no wrong password
}

// A userAddress is a user name with an address at which it was used.
type userAddress struct {
	user    string
	address netip.Prefix
}

// failures are the recent wrong passwords of a user, at an address, or of a user at an address.
type failures struct {
	count   int // number of different wrong passwords beyond the allowance; 0 or less: no delay
	last    time.Time
	next    time.Time // the earliest time of the next attempt
	waiting int       // attempts that wait for their turn
	delayed time.Time // when an attempt had to wait last; only of a user at an address

	guesses [rememberedGuesses]uint64 // the latest wrong passwords, by parts of their seals
	oldest  uint8                     // index in guesses
	repeat  time.Time                 // the earliest time of the next attempt with one of guesses
}

// An attempt is a login that the throttle lets run. The caller must end it with succeeded, failed,
// abandoned or cancelled.
type attempt struct {
	user     string
	from     netip.Prefix
	guess    uint64
	nodes    int  // of the cluster, if the attempt was made on another one
	repeated bool // the password was wrong a short time ago
	queues   []*failures
	next     []time.Time // of each queue
}

func newThrottle(o ThrottleOptions) *throttle {
	o.Base = cmp.Or(o.Base, 500*time.Millisecond)
	o.Max = cmp.Or(o.Max, 15*time.Second)
	o.Window = cmp.Or(o.Window, 15*time.Minute)
	o.Known = cmp.Or(o.Known, 30*24*time.Hour)
	o.Size = cmp.Or(o.Size, 20_000)
	o.Logins = cmp.Or(o.Logins, logins.New(0, o.Known))
	t := &throttle{o: o, userAddresses: newTable[userAddress, failures](o.Size), addresses: newTable[netip.Prefix, failures](o.Size),
		users: newTable[string, failures](o.Size), moved: make(chan struct{})}
	o.Logins.OnFailure(func(f logins.Failure, nodes int) {
		if len(f.User) <= 2*MaxNameLen { // with the default domain; the tables limit only the number of names
			t.failed(&attempt{user: f.User, from: f.From, guess: f.Guess, nodes: nodes})
		}
	})
	return t
}

// wait waits until the attempt may run. If that takes too long, it returns ErrThrottled. If ctx ends,
// it returns the error of ctx. If user is empty, only the wrong passwords at the address count.
func (t *throttle) wait(ctx context.Context, user string, remote netip.Addr, guess seal) (*attempt, error) {
	a := &attempt{user: user, from: t.prefix(remote), guess: binary.LittleEndian.Uint64(guess[:]) | 1<<63} // never 0, as unused elements of guesses
	if t.o.Disabled {
		return a, nil
	}
	start := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.repeated(a, start); f != nil {
		turn := later(start, f.repeat)
		if turn.Sub(start) > t.o.Max {
			return nil, ErrThrottled
		}
		a.repeated, f.repeat = true, turn.Add(t.o.Base)
		t.mu.Unlock()
		defer t.mu.Lock()
		return a, pause.Sleep(ctx, turn.Sub(start))
	}
	for now := start; ; now = time.Now() {
		a.queues = t.queues(a, now)
		turn := now
		for _, f := range a.queues {
			turn = later(turn, f.next)
		}
		if turn == now {
			for _, f := range a.queues {
				f.next = now.Add(t.delay(f))
				a.next = append(a.next, f.next)
			}
			return a, nil
		}
		t.userAddresses.at(userAddress{user, a.from}).delayed = now
		left := start.Add(t.o.Max).Sub(now)
		if left <= 0 || slices.ContainsFunc(a.queues, func(f *failures) bool { return f.waiting >= maxWaiting }) {
			return nil, ErrThrottled
		}
		if err := t.pause(ctx, a.queues, min(turn.Sub(now), left)); err != nil {
			return nil, err
		}
	}
}

// queues returns the failures that delay an attempt.
func (t *throttle) queues(a *attempt, now time.Time) (list []*failures) {
	add := func(f *failures) {
		if f != nil && f.count > 0 && now.Sub(f.last) < t.o.Window {
			list = append(list, f)
		}
	}
	if a.user != "" {
		add(t.userAddresses.Get(userAddress{a.user, a.from}))
	}
	if !t.o.Logins.Known(a.user, a.from) {
		add(t.users.Get(a.user))
		add(t.addresses.Get(a.from))
	}
	return list
}

// pause waits for d, or until another attempt in these queues may have made room. The caller holds
// the lock, which pause releases meanwhile.
func (t *throttle) pause(ctx context.Context, queues []*failures, d time.Duration) error {
	for _, f := range queues {
		f.waiting++
	}
	moved := t.moved
	t.mu.Unlock()
	select {
	case <-time.After(d):
	case <-moved:
	case <-ctx.Done():
	}
	t.mu.Lock()
	for _, f := range queues {
		f.waiting--
	}
	return ctx.Err()
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// repeated returns the failures that have the attempt's password, or nil if it was not wrong lately.
func (t *throttle) repeated(a *attempt, now time.Time) *failures {
	for _, f := range []*failures{t.userAddresses.Get(userAddress{a.user, a.from}), t.users.Get(a.user)} {
		if f != nil && now.Sub(f.last) < t.o.Window && slices.Contains(f.guesses[:], a.guess) {
			return f
		}
	}
	return nil
}

// failed ends an attempt with a wrong password, and counts the password unless it is repeated.
func (t *throttle) failed(a *attempt) {
	if t.o.Disabled {
		return
	}
	if a.nodes == 0 {
		t.o.Logins.AddFailure(logins.Failure{User: a.user, From: a.from, Guess: a.guess})
	}
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	here := t.userAddresses.at(userAddress{a.user, a.from})
	lately := now.Sub(here.last) < t.o.Window
	if a.repeated || t.repeated(a, now) != nil { // also by an attempt that ran at the same time
		if lately {
			here.last = now // remember the password as long as a device repeats it
		}
		return
	}
	allowance := 0
	if t.o.Logins.Known(a.user, a.from) {
		allowance = addressAllowance
	}
	t.count(here, 1, a, now, allowance)
	if a.user != "" {
		addresses := 1
		if lately {
			addresses = 0
		}
		t.count(t.users.at(a.user), addresses, a, now, userAllowance)
	}
	if a.from.IsValid() {
		t.count(t.addresses.at(a.from), 1, a, now, addressAllowance)
	}
}

// count adds n to the count, and remembers the password of the attempt. The parameter allowance is
// the number of first failures that cause no delay. If the last failure is older than
// ThrottleOptions.Window, the count starts again.
func (t *throttle) count(f *failures, n int, a *attempt, now time.Time, allowance int) {
	if now.Sub(f.last) >= t.o.Window { // also for the first failure
		f.count, f.guesses = -allowance, [rememberedGuesses]uint64{}
	}
	f.count += n
	f.last = now
	f.guesses[f.oldest] = a.guess
	f.oldest = (f.oldest + 1) % rememberedGuesses
	// All nodes may have given their turn to a guesser at the same moment. So the delays of other nodes
	// add up, and the cluster checks as many passwords as one node would.
	delay := t.delay(f)
	f.next = later(f.next, now.Add(delay+min(later(f.next, now).Sub(now), delay*time.Duration(max(a.nodes-1, 0)))))
}

// succeeded ends an attempt with the right password of the given user. It keeps the failures, which
// may come from a guesser at the same address.
func (t *throttle) succeeded(a *attempt, user string) {
	if t.o.Disabled {
		return
	}
	t.cancelled(a)
	t.mu.Lock()
	defer t.mu.Unlock()
	for a.repeated { // the password has become right
		f := t.repeated(a, time.Now())
		if f == nil {
			break
		}
		f.guesses[slices.Index(f.guesses[:], a.guess)] = 0
	}
	if a.from.IsValid() {
		t.o.Logins.AddKnown(user, a.from)
	}
}

// abandoned ends an attempt whose client has hung up. It counts as a wrong password: a remembered one
// is confirmed at once, so a guesser need not wait for the refusal.
func (t *throttle) abandoned(a *attempt) {
	a.guess = rand.Uint64() // the password may be right, and must not reach other nodes
	t.failed(a)
}

// cancelled ends an attempt that was no wrong password, so the next attempt need not wait for it.
func (t *throttle) cancelled(a *attempt) {
	if len(a.queues) == 0 {
		return
	}
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, f := range a.queues {
		if f.next.Equal(a.next[i]) { // nobody has failed meanwhile
			f.next = now
		}
	}
	close(t.moved)
	t.moved = make(chan struct{})
}

// delay returns the delay of the next attempt after the failures f.
func (t *throttle) delay(f *failures) time.Duration {
	if f.count <= 0 {
		return 0
	}
	d := t.o.Base
	for i := 1; i < f.count && i <= 32 && d < t.o.Max; i++ {
		d *= 2
	}
	return min(d, t.o.Max)
}

// prefix returns the network that counts as one address. For IPv4 this is the address itself. For
// IPv6 it is the /64, the usual network of one customer. The result is invalid for exempt
// addresses, and for clients on a Unix socket, which have no address.
func (t *throttle) prefix(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	if !a.IsValid() || slices.ContainsFunc(t.o.Exempt, func(p netip.Prefix) bool { return p.Contains(a) }) {
		return netip.Prefix{}
	}
	bits := 32
	if a.Is6() {
		bits = 64
	}
	p, _ := a.Prefix(bits) // never fails, as the bits fit the address
	return p
}
