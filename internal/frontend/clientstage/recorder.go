package clientstage

import (
	"cmp"
	"hash/maphash"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/frontend/callout"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// maxClients limits the users, and the addresses, that one stage remembers. On a busy node the
// latest ones are a sample.
const maxClients = 2000

// maxBlocked limits the addresses that one stage counts as turned away by a limit. Each needs little memory.
const maxBlocked = 20_000

// A Recorder has the recent attempts of one node's clients. The zero value is ready for use, from any
// number of goroutines. While its methods hold its lock, they call only Callouts.
type Recorder struct {
	// ThrottleDelay, if set, returns how long the node's throttle would now delay a login. Set it before
	// the first login.
	ThrottleDelay func(user string, address netip.Addr) time.Duration
	// ReturningUser, if set, returns the normalised name of a user who has logged in from an address
	// before the node started, or "". Set it before the first login.
	ReturningUser func(user string, address netip.Addr) string
	// Callouts decides whether refused recipients show an outage.
	Callouts callout.Tracker

	mu      sync.Mutex
	stages  map[stageKey]*record
	known   known
	pending map[uint64]begun // by Pending.id; each connection has at most a few
	lastID  uint64

	slowLogins lru.Map[string, []SlowLogin] // by user, oldest first
	journal    *Journal                     // nil while nobody reads it
}

type stageKey struct {
	protocol string
	stage    Stage
}

// A record has the attempts at one stage of one protocol.
type record struct {
	counts    [outcomes]uint64
	durations latency.Histogram

	// Unknown clients are always in addresses, so that a flood of them displaces no user.
	users     lru.Map[string, history]
	addresses lru.Map[netip.Addr, history]
	blocked   history // of all clients; later successes do not end its failure
	// lastBlocked has the latest time at which each address was added to blocked.
	lastBlocked lru.Map[netip.Addr, time.Time]
	// unknownLogins repeats the logins in addresses by name, since all users may share one address.
	unknownLogins lru.Map[unknownLogin, history]

	lastResults lastResults

	lastFailure time.Time            // of any history
	lastSuccess map[string]time.Time // by operation
}

// isCalm reports whether no history has a failure or a lapse within Window. This spares a healthy node
// from reading the histories of all its users for each status.
func (c *record) isCalm(now time.Time) bool { return now.Sub(c.lastFailure) >= Window }

// A history has the recent attempts of one user or address at one stage.
type history struct {
	passed      time.Time    // the last success
	failures    []failure    // at most one for each operation
	failureRuns []failureRun // likewise
	silences    []silence    // only at the stage Idle
}

// A failure is a series of failed or of slow attempts, without a prompt success between them.
type failure struct {
	Result      // of the last attempt
	operation   string
	address     netip.Addr
	slow        bool
	hung        bool   // it was slow for HangAfter or longer
	unknown     bool   // its credentials or its recipient have never worked
	atRcpt      bool   // the recipient was refused before the message was sent
	server      string // that has refused it, as in package callout
	first, last time.Time
	began       time.Time // of the last attempt
	count       int
	retries     int    // the latest logins that all had these credentials
	credentials uint16 // see known.fingerprint
}

// begun is an attempt without its password.
type begun struct {
	Attempt
	knownUser string // empty unless the attempt is certainly that of this user
	at        time.Time
	paused    bool          // see Pending.Pause
	pausedFor time.Duration // in all earlier pauses
}

// waited returns the time that counts for a slow attempt.
func (b *begun) waited(now time.Time) time.Duration {
	if b.paused {
		return 0
	}
	return now.Sub(b.at) - b.pausedFor
}

// Record adds an attempt that has ended.
func (r *Recorder) Record(a Attempt, took time.Duration, result Result) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(a, took, result, now)
}

// A Pending is an attempt that has begun.
type Pending struct {
	recorder *Recorder
	id       uint64
	attempt  Attempt
}

// Begin is like Record for attempts that may hang, and must be noticed before they end. The caller
// must call End or Cancel.
func (r *Recorder) Begin(a Attempt) Pending {
	a.throttled = r.isThrottled(a)
	if a.Stage == Login && r.ReturningUser != nil {
		a.returning = r.ReturningUser(a.User, a.Address)
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recordOf(a)
	r.lastID++
	entry := begun{Attempt: a, knownUser: r.identify(a, now), at: now}
	entry.Password = ""
	r.pending[r.lastID] = entry
	return Pending{r, r.lastID, a}
}

// End records the result. Only the first call counts, and none for the zero Pending.
func (p Pending) End(result Result) {
	r := p.recorder
	if r == nil {
		return
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	entry, running := r.pending[p.id]
	if running {
		delete(r.pending, p.id)
		result.Bulk = result.Bulk || entry.waited(now) < SlowAfter
		r.add(p.attempt, now.Sub(entry.at), result, now)
	}
}

// Pause keeps the time until the call of resume from making the attempt slow. It is for waiting for a server
// whose problems are reported by themselves.
func (p Pending) Pause() (resume func()) {
	began := time.Now()
	p.update(func(entry *begun) { entry.paused = true })
	return func() {
		p.update(func(entry *begun) {
			entry.paused = false
			entry.pausedFor += time.Since(began)
		})
	}
}

// update changes an attempt that is still pending.
func (p Pending) update(change func(*begun)) {
	r := p.recorder
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	entry, running := r.pending[p.id]
	if running {
		change(&entry)
		r.pending[p.id] = entry
	}
}

// Cancel forgets an attempt without a result. It does nothing after End, or for the zero Pending.
func (p Pending) Cancel() {
	r := p.recorder
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, p.id)
}

// recordOf returns the record for the stage of a. r.mu is held.
func (r *Recorder) recordOf(a Attempt) *record {
	if r.stages == nil {
		r.stages = make(map[stageKey]*record)
		r.pending = make(map[uint64]begun)
		r.known.seed = maphash.MakeSeed()
	}
	key := stageKey{a.Protocol, a.Stage}
	if r.stages[key] == nil {
		r.stages[key] = &record{lastSuccess: make(map[string]time.Time)}
	}
	return r.stages[key]
}

// identify returns the user of an attempt, or "" if only its address is certain. r.mu is held.
func (r *Recorder) identify(a Attempt, now time.Time) string {
	if a.Stage == Login && !a.Repeated {
		if r.lacksPassword(a, now) {
			return a.returning
		}
		return r.known.userOf(a, now)
	}
	if a.Claimed.IsValid() {
		return r.known.firstUserAt(a.Claimed, now)
	}
	return a.User
}

// lacksPassword reports whether a login cannot be recognized by its password: since the node's start, neither its
// name nor its protocol has had a success. r.mu is held.
func (r *Recorder) lacksPassword(a Attempt, now time.Time) bool {
	return r.recordOf(a).counts[OK] == 0 && !r.known.hasLogin(strings.ToLower(a.User), now)
}

// add does the work of Record. r.mu is held.
func (r *Recorder) add(a Attempt, took time.Duration, result Result, now time.Time) {
	record := r.recordOf(a)
	record.counts[result.Outcome]++
	record.durations.Observe(took)
	if result.Outcome == OK {
		record.lastSuccess[a.Operation] = now
	}
	if r.journal != nil && result.Outcome == OK {
		r.addToJournal(a, took, now)
	}

	user := r.identify(a, now)
	switch {
	case a.Stage == Idle:
		record.historyOf(user, a.Address).addSilence(silence{took, now, a.Address, result.Outcome != OK})
		return
	case result.Outcome != OK:
	case a.Stage == Login:
		user = result.User
		r.known.addLogin(a, user, now)
		record.addresses.Remove(AddressKey(a.Address))
		record.unknownLogins.Remove(r.known.unknownLoginOf(a))
		r.passProxyHeader(a.Protocol, user, now)
	case a.Stage == Delivery:
		r.known.addRecipient(user, now)
		r.Callouts.Delivered(callout.ThisNode)
	}

	if user != "" {
		record.lastResults.add(a, user, result, now)
	}

	failed := result.Outcome != OK && result.Outcome != Aborted
	slow := !failed && !result.Bulk && took >= SlowAfter
	if result.Outcome == Aborted && !slow {
		return
	}
	s := failure{Result: result, operation: a.Operation, address: a.Address, slow: slow, first: now, last: now, count: 1}
	s.began = now.Add(-took)
	s.hung = slow && took >= HangAfter
	if result.Outcome == Blocked {
		record.blocked.add(s)
		*record.lastBlocked.Limited(AddressKey(a.Address), maxBlocked) = now
		return
	}
	h := record.historyOf(user, a.Address)
	if result.Outcome == OK {
		h.passed = now
	}
	if slow && a.Stage == Login && h.wasRefused(now) {
		s.hung = false
	}
	if !failed && !slow {
		h.succeed(a.Operation, now)
		return
	}
	if slow {
		s.Result = Result{Outcome: result.Outcome, Err: slowError{took: took}}
	}
	switch a.Stage {
	case Login:
		s.unknown = user == "" && a.User != ""
		if s.unknown {
			s.retries = 1
			s.credentials = r.known.fingerprint(a)
			record.unknownLogins.Limited(r.known.unknownLoginOf(a), maxClients).add(s)
		}
		if a.throttled && user != "" {
			s.Result = blameThrottle(s.Result)
		}
		if slow && user != "" {
			r.addSlowLogin(SlowLogin{User: user, Protocol: a.Protocol, Address: a.Address, Ended: now, Took: took, Throttled: a.throttled})
		}
	case Delivery:
		s.unknown = failed && !r.known.hasRecipient(user, now)
	}
	h.add(s)
	if now.After(record.lastFailure) { // callers read the clock before they get the lock
		record.lastFailure = now
	}
}

// passProxyHeader records that a user who has logged in has also got past the PROXY header, whose
// successes name only the load balancer. r.mu is held.
func (r *Recorder) passProxyHeader(protocol, user string, now time.Time) {
	record := r.stages[stageKey{protocol, ProxyHeader}]
	if record == nil || record.counts[Unlisted] == 0 || user == "" {
		return
	}
	h := record.historyOf(user, netip.Addr{})
	h.passed = now
	h.succeed("", now)
}

func (c *record) historyOf(user string, address netip.Addr) *history {
	if user != "" {
		return c.users.Limited(user, maxClients)
	}
	return c.addresses.Limited(AddressKey(address), maxClients)
}

// remove ends the failure of an operation, and returns it.
func (h *history) remove(operation string) failure {
	i := slices.IndexFunc(h.failures, func(s failure) bool { return s.operation == operation })
	if i < 0 {
		return failure{}
	}
	removed := h.failures[i]
	h.failures = slices.Delete(h.failures, i, i+1)
	return removed
}

// add begins a series with s, or continues the one of its operation.
func (h *history) add(s failure) {
	earlier := h.remove(s.operation)
	if earlier.slow == s.slow && s.last.Sub(earlier.last) < Window {
		s.first = earlier.first
		s.count += earlier.count
		if s.credentials == earlier.credentials {
			s.retries += earlier.retries
		}
		if !earlier.isSevere() {
			s.Severe = false // the throttle is a limit too, and follows wrong passwords
		}
		if s.unknown && s.Outcome == Failed && earlier.Outcome == Refused {
			s.Outcome = Refused // servers answer repeated wrong passwords with temporary failures
		}
	}
	h.failures = append(h.failures, s)
}

// IsKnown reports whether the credentials of a login have lately worked.
func (r *Recorder) IsKnown(a Attempt) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.known.userOf(a, time.Now()) != ""
}

// IsGuess reports whether the credentials of a login have never worked, and its address has just sent
// others that were wrong.
func (r *Recorder) IsGuess(a Attempt) bool {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known.userOf(a, now) != "" {
		return false
	}
	for key, record := range r.stages {
		if key.stage != Login {
			continue
		}
		s, failing := record.addresses.Get(AddressKey(a.Address)).latest(now, false)
		if failing && s.unknown && s.Outcome == Refused {
			return true
		}
	}
	return false
}

// IsShared reports whether several users log in from an address.
func (r *Recorder) IsShared(address netip.Addr) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.known.usersAt(address, time.Now())) > 1
}

// A Count has all attempts at one stage of one protocol since the node has started.
type Count struct {
	Protocol  string
	Stage     Stage
	Attempts  [outcomes]uint64 // by Outcome
	Durations latency.Snapshot
	// LastSuccess is by Attempt.Operation. For Delivery, callouts and the deliveries of other nodes count too.
	LastSuccess map[string]time.Time
}

// Counts returns the stages that have had attempts, sorted.
func (r *Recorder) Counts() (list []Count) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, record := range r.stages {
		successes := maps.Clone(record.lastSuccess)
		if key.stage == Delivery && !r.lastAccepted().IsZero() {
			successes[""] = r.lastAccepted()
		}
		list = append(list, Count{key.protocol, key.stage, record.counts, record.durations.Snapshot(), successes})
	}
	slices.SortFunc(list, func(a, b Count) int {
		return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.Stage, b.Stage))
	})
	return list
}
