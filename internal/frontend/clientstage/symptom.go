package clientstage

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// minUsers must fail while others pass the stage. Two suffice if nobody passes.
	minUsers = 3
	// These shares of the users must fail, in percent. Some refusals and slow attempts are normal.
	minFailedShare  = 5
	minRefusedShare = 25
	// MinRefusedUsers must be refused for an outage, unless a server blames itself. A healthy site refuses a
	// few users every day, and at night nobody else shows that it works.
	MinRefusedUsers = 10
	// minUnknownClients is the number of addresses or names that must fail if they are not known.
	minUnknownClients = 5
	// MinQuotaOutage is the number of full mailboxes that are an outage if no delivery succeeds.
	MinQuotaOutage = 10
	// minRepeats is the number of failures in a row by which one client shows a fault.
	minRepeats = 3
	// provenFor is how long the success of a known client outweighs the failures of unknown clients.
	provenFor = 30 * time.Second
	// scanTime is the time after which a scanner has moved on.
	scanTime = 30 * time.Second
)

// An Extent says how far a Symptom reaches. Worse ones are greater.
type Extent uint8

// The extents.
const (
	none Extent = iota
	// Doubtful failures may be those of scanners and guessers.
	Doubtful
	// Isolated failures look like a fault, but a single client or a few scanners could have caused them.
	Isolated
	Many
	// Most users fail or hang; see Weigh.
	Most
)

// A Symptom is a stage that fails or is slow.
type Symptom struct {
	Protocol string
	Stage    Stage
	Slow     bool
	Extent   Extent
	// Intermittent means that the affected clients also succeed.
	Intermittent bool

	Users     []string // known to be affected
	Addresses int      // of the affected clients
	Clients   int      // affected users, recipients and addresses, also unknown ones

	// Groups has the groups of Users. Parts has the symptom that each group would show if no other
	// failed, the worst first. Only SymptomsBy sets them.
	Groups []string
	Parts  []Symptom

	// These describe the latest attempt.
	Result
	Operation string
	Address   netip.Addr
	At        time.Time

	// Outnumbering means that only the small number of refused users keeps the extent below Most.
	Outnumbering bool

	manyRefused bool // MinRefusedUsers are refused, and outnumber those who succeed
}

type slowError struct {
	took      time.Duration
	pending   bool
	throttled bool
}

func (e slowError) Error() string {
	took := e.took.Round(100 * time.Millisecond)
	text := fmt.Sprintf("a client waited for %v", took)
	if e.pending {
		text = fmt.Sprintf("a client has been waiting for %v", took)
	}
	if e.throttled {
		text += " in Starling's login throttle"
	}
	return text
}

// Symptoms returns the present symptoms, in any order. A stage that fails is not also slow.
func (r *Recorder) Symptoms() (list []Symptom) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, record := range r.stages {
		ev := evaluator{recorder: r, stageKey: key, record: record, now: now}
		symptom := ev.worst()
		if symptom.Extent != none {
			list = append(list, symptom)
		}
	}
	return list
}

// An evaluator finds the symptom of one stage. The Recorder's lock is held.
type evaluator struct {
	recorder *Recorder
	stageKey
	record *record
	now    time.Time
	only   map[string]bool // the users whose failures count; nil: all clients
	// onlyTheirSuccesses means that the successes of other users do not count either.
	onlyTheirSuccesses bool
}

// worst returns the symptom of the stage, which may have the extent none.
func (ev evaluator) worst() Symptom {
	if ev.stage == Idle {
		return ev.idleTimeout()
	}
	failed := ev.orIntermittent(ev.failure(), false)
	if failed.Extent == Most {
		return failed
	}
	slowness := ev.orIntermittent(ev.slowness(), true)
	if slowness.Extent == Most || failed.Extent <= Doubtful && slowness.Extent > failed.Extent {
		return slowness
	}
	return failed
}

// failure judges each kind of evidence. Failures that outnumber the successes have the extent Most.
func (ev evaluator) failure() Symptom {
	e := ev.gatherLasting(false)
	ev.addRetries(e)
	ev.addLimit(e)
	return worstOf(
		ev.failureOfCallouts(),
		ev.failureOfKnown(e),
		ev.failureOfQuotas(&e.overQuota),
		ev.faultOfUnknown(&e.faults),
		ev.refusalOfUnknown(e),
		ev.failureOfGateways(e),
		ev.suspicion(e),
	)
}

// slowness has the extent Most only if the clients hang.
func (ev evaluator) slowness() Symptom {
	e := ev.gatherLasting(true)
	ev.addPending(e)
	extent := min(ev.extentOf(&e.known, minRefusedShare), Many)
	if ev.extentOf(&e.hung, minRefusedShare) == Most {
		extent = Most
	}
	return worstOf(ev.symptom(&e.known, extent), ev.faultOfUnknown(&e.faults))
}

// worstOf returns the first of the symptoms with the greatest extent.
func worstOf(symptoms ...Symptom) Symptom {
	return slices.MaxFunc(symptoms, func(a, b Symptom) int { return cmp.Compare(a.Extent, b.Extent) })
}

// failureOfKnown finds faults that affect clients who have worked before.
func (ev evaluator) failureOfKnown(e *evidence) Symptom {
	symptom := worstOf(
		ev.symptom(&e.knownFailed, ev.extentOf(&e.knownFailed, minFailedShare)),
		ev.symptom(&e.severe, ev.extentOf(&e.severe, minRefusedShare)),
		ev.refusal(&e.known, ev.extentOf(&e.known, minRefusedShare)),
	)
	someRefuted := e.unrefuted.clients < e.known.clients
	if someRefuted && ev.extentOf(&e.unrefuted, minFailedShare) < Most {
		symptom.Extent = min(symptom.Extent, Many)
	}
	return symptom
}

// refusal returns the symptom for failures that may be the clients' own fault.
func (ev evaluator) refusal(t *tally, extent Extent) Symptom {
	if !ev.isOfUsers() {
		return ev.symptom(t, extent)
	}
	if t.clients < MinRefusedUsers {
		symptom := ev.symptom(t, min(extent, Many))
		symptom.Outnumbering = extent == Most
		return symptom
	}
	symptom := ev.symptom(t, extent)
	symptom.manyRefused = extent == Most
	return symptom
}

// isOfUsers reports whether users and strangers can fail at the stage by their own mistakes. The other stages
// are those of MTAs, load balancers and the node itself.
func (k stageKey) isOfUsers() bool {
	return k.protocol != Admin && k.protocol != "lmtp" && (k.stage == TLS || k.stage == Login || k.stage == Command)
}

// failureOfQuotas finds a quota that applies to everybody, for example because of a wrong unit.
func (ev evaluator) failureOfQuotas(t *tally) Symptom {
	if t.clients < MinQuotaOutage || ev.deliveredSince(t) {
		return Symptom{}
	}
	return ev.symptom(t, Most)
}

// extentOf compares the users in t with the known clients that have passed the stage meanwhile.
func (ev evaluator) extentOf(t *tally, minShare int) Extent {
	affected := len(t.users)
	if affected < 2 {
		return none
	}
	working := ev.passedSince(t.first, t)
	keepFailing := t.attempts >= minRepeats*t.clients
	switch {
	case affected < minUsers && working > 0, affected*100 < (affected+working)*minShare:
		return none
	case t.clients == 1 && !keepFailing:
		return none
	case t.clients == 1: // a shared address
		return Isolated
	case t.latest.Replied && !t.latest.atRcpt && ev.deliveredSince(t):
		return Many
	case affected > working && (t.clients >= minUsers || keepFailing):
		return Most
	}
	return Many
}

// deliveredSince reports whether any node has delivered mail to another user since the failures in t began.
func (ev evaluator) deliveredSince(t *tally) bool {
	for user, recipient := range ev.recorder.known.recipients.All() {
		if recipient.Delivered.After(t.first) && !t.users[user] {
			return true
		}
	}
	return false
}

// faultOfUnknown judges server errors and hangs of clients who need not be known. Their addresses stand
// in for users, but only until the first login: backends delay guessers, and scanners reject certificates.
func (ev evaluator) faultOfUnknown(t *tally) Symptom {
	switch {
	case ev.isOfUsers() && ev.hasEverWorked():
		return Symptom{}
	case len(t.addresses) < minUnknownClients || ev.isProven():
		return Symptom{}
	case len(t.addresses) > ev.passedSince(t.first, t):
		return ev.symptom(t, Most)
	}
	return ev.symptom(t, Many)
}

// refusalOfUnknown finds a node that refuses everybody. A healthy node refuses spam and old passwords
// too, but it has had successes.
func (ev evaluator) refusalOfUnknown(e *evidence) Symptom {
	t := &e.refusals
	enough := minUnknownClients
	areSeveral := len(t.addresses) >= 2 // a guesser has many names at one address
	if ev.stage == Delivery {
		enough = minUsers
		areSeveral = t.clients >= 2
	}
	// As with known users, two are enough if they keep failing.
	keepFailing := areSeveral && t.attempts >= minRepeats*t.clients && !ev.hasEverWorked()
	mayBeHealthy := ev.hasEverWorked() && ev.refusedInCallouts(1).clients == 0
	if t.clients < enough && !keepFailing || mayBeHealthy || ev.passedSince(t.first, t) > 0 {
		return Symptom{}
	}
	if t.severe == t.clients {
		return ev.symptom(t, Most)
	}
	return ev.refusal(t, Most)
}

// failureOfGateways judges load balancers, MTAs and limits. Each can keep out all clients.
func (ev evaluator) failureOfGateways(e *evidence) Symptom {
	// A monitor in proxy_from sends no header, while the load balancer's health checks have one.
	isMonitor := ev.stage == ProxyHeader && e.configured.clients == e.gateways.clients && ev.anyHasJustPassed()
	switch {
	case e.gateways.attempts >= minRepeats && !isMonitor && !ev.isProvenSince(e.gateways.first):
		return ev.symptom(&e.gateways, Most)
	case e.configured.clients > 0:
		return ev.symptom(&e.configured, Many)
	}
	return Symptom{}
}

// suspicion describes failures that are no evidence, or too little. It raises no alert.
func (ev evaluator) suspicion(e *evidence) Symptom {
	isPublic := ev.stage == TLS || ev.stage == Login
	manyFail := isPublic && len(e.all.addresses) >= minUnknownClients && !ev.isProven()
	switch {
	case e.failed.clients > 0 && ev.isEntrance(), e.failed.attempts >= minRepeats && !ev.hasEverWorked():
		return ev.symptom(&e.failed, Isolated)
	case e.neighbours.clients > 0 && !ev.hasEverWorked():
		return ev.symptom(&e.neighbours, Isolated)
	case e.persistent.clients > 0 && !ev.isProven():
		return ev.symptom(&e.persistent, Isolated)
	case manyFail && !ev.hasEverWorked():
		return ev.symptom(&e.all, Isolated)
	case manyFail, e.all.clients > 0 && ev.isEntrance():
		return ev.symptom(&e.all, Doubtful)
	}
	return Symptom{}
}

// isEntrance reports whether the stage admits load balancers and MTAs. Only the addresses in proxy_from
// have the outcome Failed there.
func (k stageKey) isEntrance() bool {
	return k.stage == Accept || k.stage == ProxyHeader || k.protocol == Admin
}

// isProvenBy reports whether a success at another stage shows that this one works.
func (k stageKey) isProvenBy(other stageKey) bool {
	switch {
	case k.protocol == Admin: // the load balancer still sends clients
		return other.stage == Login
	case k.isEntrance():
		return other.protocol == k.protocol && (other.stage == Login || other.stage == Delivery)
	case k.stage == TLS: // all protocols have the same certificates
		return other.stage == TLS
	}
	return other == k
}

// hasServed reports whether anybody has got through a listener that is not public. Its list of trusted
// addresses changes only with a restart, so it was right then.
func (ev evaluator) hasServed() bool {
	requests := ev.recorder.stages[stageKey{Admin, Command}]
	hasAnswered := ev.protocol == Admin && requests != nil && requests.counts[OK] > 0
	return hasAnswered || ev.hasEverWorked()
}

// anyHasJustPassed reports whether any address, known or not, has just passed the stage.
func (ev evaluator) anyHasJustPassed() bool {
	for _, h := range ev.record.addresses.All() {
		if ev.now.Sub(h.passed) < provenFor {
			return true
		}
	}
	return false
}

// isProven reports whether a known client has just shown that the stage works.
func (ev evaluator) isProven() bool { return ev.isProvenSince(time.Time{}) }

// isProvenSince is like isProven, but ignores the successes before a time.
func (ev evaluator) isProvenSince(since time.Time) bool {
	if ev.now.Sub(since) > provenFor {
		since = ev.now.Add(-provenFor)
	}
	for key, record := range ev.recorder.stages {
		ev.record = record
		if ev.isProvenBy(key) && ev.passedSince(since, new(tally)) > 0 {
			return true
		}
	}
	return false
}

// passedSince counts the known clients outside of t that have passed the stage since a time.
func (ev evaluator) passedSince(since time.Time, t *tally) (n int) {
	for user, h := range ev.record.users.All() {
		counts := !ev.onlyTheirSuccesses || ev.only[user]
		if counts && !h.passed.Before(since) && !t.users[user] {
			n++
		}
	}
	if ev.onlyTheirSuccesses {
		return n
	}
	for address, h := range ev.record.addresses.All() {
		if !h.passed.Before(since) && !t.addresses[address] && ev.recorder.known.usersAt(address, ev.now) != nil {
			n++
		}
	}
	return n
}

// hasEverWorked reports whether the node has had a login, or for LMTP a delivery. A single
// protocol says too little: scanners also find the ports that no user needs.
func (ev evaluator) hasEverWorked() bool {
	if ev.stage == Delivery || ev.protocol == "lmtp" {
		return ev.recorder.known.recipients.Size() > 0
	}
	if ev.protocol == SASL && ev.isEntrance() { // only the MTA's own logins show that it gets in
		logins := ev.recorder.stages[stageKey{SASL, Login}]
		return logins != nil && logins.counts[OK] > 0
	}
	return ev.recorder.known.logins.Size() > 0
}

func (ev evaluator) symptom(t *tally, extent Extent) Symptom {
	return Symptom{
		Protocol:  ev.protocol,
		Stage:     ev.stage,
		Slow:      t.latest.slow,
		Extent:    extent,
		Users:     slices.Collect(maps.Keys(t.users)),
		Addresses: len(t.addresses) + t.blocked,
		Clients:   t.clients,
		Result:    t.latest.Result,
		Operation: t.latest.operation,
		Address:   t.latest.address,
		At:        t.latest.last,
	}
}
