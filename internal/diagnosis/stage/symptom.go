package stage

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
		j := judge{recorder: r, stageKey: key, record: record, now: now}
		symptom := j.worst()
		if symptom.Extent != none {
			list = append(list, symptom)
		}
	}
	return list
}

// A judge finds the symptom of one stage. The Recorder's lock is held.
type judge struct {
	recorder *Recorder
	stageKey
	record *record
	now    time.Time
	only   map[string]bool // the users whose setbacks count; nil: all clients
}

// worst returns the symptom of the stage, which may have the extent none.
func (j judge) worst() Symptom {
	if j.stage == Idle {
		return j.idleTimeout()
	}
	failure := j.orIntermittent(j.failure(), false)
	if failure.Extent == Most {
		return failure
	}
	slowness := j.orIntermittent(j.slowness(), true)
	if slowness.Extent == Most || failure.Extent <= Doubtful && slowness.Extent > failure.Extent {
		return slowness
	}
	return failure
}

// failure judges each kind of evidence. Failures that outnumber the successes have the extent Most.
func (j judge) failure() Symptom {
	e := j.gatherLasting(false)
	j.addRetries(e)
	j.addLimit(e)
	return worstOf(
		j.failureOfCallouts(),
		j.failureOfKnown(e),
		j.failureOfQuotas(&e.overQuota),
		j.faultOfUnknown(&e.faults),
		j.refusalOfUnknown(e),
		j.failureOfGateways(e),
		j.suspicion(e),
	)
}

// slowness has the extent Most only if the clients hang.
func (j judge) slowness() Symptom {
	e := j.gatherLasting(true)
	j.addPending(e)
	extent := min(j.extentOf(&e.known, minRefusedShare), Many)
	if j.extentOf(&e.hung, minRefusedShare) == Most {
		extent = Most
	}
	return worstOf(j.symptom(&e.known, extent), j.faultOfUnknown(&e.faults))
}

// worstOf returns the first of the symptoms with the greatest extent.
func worstOf(symptoms ...Symptom) Symptom {
	return slices.MaxFunc(symptoms, func(a, b Symptom) int { return cmp.Compare(a.Extent, b.Extent) })
}

// failureOfKnown finds faults that affect clients who have worked before.
func (j judge) failureOfKnown(e *evidence) Symptom {
	symptom := worstOf(
		j.symptom(&e.knownFailed, j.extentOf(&e.knownFailed, minFailedShare)),
		j.symptom(&e.known, j.extentOf(&e.known, minRefusedShare)),
	)
	someRefuted := e.unrefuted.clients < e.known.clients
	if someRefuted && j.extentOf(&e.unrefuted, minFailedShare) < Most {
		symptom.Extent = min(symptom.Extent, Many)
	}
	return symptom
}

// failureOfQuotas finds a quota that applies to everybody, for example because of a wrong unit.
func (j judge) failureOfQuotas(t *tally) Symptom {
	if t.clients < MinQuotaOutage || j.deliveredSince(t) {
		return Symptom{}
	}
	return j.symptom(t, Most)
}

// extentOf compares the users in t with the known clients that have passed the stage meanwhile.
func (j judge) extentOf(t *tally, minShare int) Extent {
	affected := len(t.users)
	if affected < 2 {
		return none
	}
	working := j.passedSince(t.first, t)
	keepFailing := t.attempts >= minRepeats*t.clients
	switch {
	case affected < minUsers && working > 0, affected*100 < (affected+working)*minShare:
		return none
	case t.clients == 1 && !keepFailing:
		return none
	case t.clients == 1: // a shared address
		return Isolated
	case t.latest.Replied && !t.latest.atRcpt && j.deliveredSince(t):
		return Many
	case affected > working && (t.clients >= minUsers || keepFailing):
		return Most
	}
	return Many
}

// deliveredSince reports whether any node has delivered mail to another user since the setbacks in t began.
func (j judge) deliveredSince(t *tally) bool {
	for user, recipient := range j.recorder.known.recipients.All() {
		if recipient.Delivered.After(t.first) && !t.users[user] {
			return true
		}
	}
	return false
}

// faultOfUnknown judges server errors and hangs of clients who need not be known. Their addresses stand
// in for users.
func (j judge) faultOfUnknown(t *tally) Symptom {
	switch {
	case len(t.addresses) < minUnknownClients || j.isProven():
		return Symptom{}
	case len(t.addresses) > j.passedSince(t.first, t):
		return j.symptom(t, Most)
	}
	return j.symptom(t, Many)
}

// refusalOfUnknown finds a node that refuses everybody. A healthy node refuses spam and old passwords
// too, but it has had successes, and does not refuse known clients.
func (j judge) refusalOfUnknown(e *evidence) Symptom {
	t := &e.refusals
	enough := minUnknownClients
	areSeveral := len(t.addresses) >= 2 // a guesser has many names at one address
	knownFail := e.known.clients > 0
	if j.stage == Delivery {
		enough = minUsers
		areSeveral = t.clients >= 2
		knownFail = j.refusedInCallouts(1).clients > 0 // one removed user beside spam is no outage
	}
	// As with known users, two are enough if they keep failing.
	keepFailing := areSeveral && t.attempts >= minRepeats*t.clients && !j.hasEverWorked()
	mayBeHealthy := j.hasEverWorked() && !knownFail
	if t.clients < enough && !keepFailing || mayBeHealthy || j.passedSince(t.first, t) > 0 {
		return Symptom{}
	}
	return j.symptom(t, Most)
}

// failureOfGateways judges load balancers, MTAs and limits. Each can keep out all clients.
func (j judge) failureOfGateways(e *evidence) Symptom {
	// A monitor in proxy_from sends no header, while the load balancer's health checks have one.
	isMonitor := j.stage == ProxyHeader && e.configured.clients == e.gateways.clients && j.anyHasJustPassed()
	switch {
	case e.gateways.attempts >= minRepeats && !isMonitor && !j.isProvenSince(e.gateways.first):
		return j.symptom(&e.gateways, Most)
	case e.configured.clients > 0:
		return j.symptom(&e.configured, Many)
	}
	return Symptom{}
}

// suspicion describes failures that are no evidence, or too little. It raises no alert.
func (j judge) suspicion(e *evidence) Symptom {
	isPublic := j.stage == TLS || j.stage == Login
	manyFail := isPublic && len(e.all.addresses) >= minUnknownClients && !j.isProven()
	switch {
	case e.failed.clients > 0 && j.isEntrance(), e.failed.attempts >= minRepeats && !j.hasEverWorked():
		return j.symptom(&e.failed, Isolated)
	case e.neighbours.clients > 0 && !j.hasEverWorked():
		return j.symptom(&e.neighbours, Isolated)
	case e.persistent.clients > 0 && !j.isProven():
		return j.symptom(&e.persistent, Isolated)
	case manyFail && !j.hasEverWorked():
		return j.symptom(&e.all, Isolated)
	case manyFail, e.all.clients > 0 && j.isEntrance():
		return j.symptom(&e.all, Doubtful)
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
func (j judge) hasServed() bool {
	requests := j.recorder.stages[stageKey{Admin, Command}]
	hasAnswered := j.protocol == Admin && requests != nil && requests.counts[OK] > 0
	return hasAnswered || j.hasEverWorked()
}

// anyHasJustPassed reports whether any address, known or not, has just passed the stage.
func (j judge) anyHasJustPassed() bool {
	for _, h := range j.record.addresses.All() {
		if j.now.Sub(h.passed) < provenFor {
			return true
		}
	}
	return false
}

// isProven reports whether a known client has just shown that the stage works.
func (j judge) isProven() bool { return j.isProvenSince(time.Time{}) }

// isProvenSince is like isProven, but ignores the successes before a time.
func (j judge) isProvenSince(since time.Time) bool {
	if j.now.Sub(since) > provenFor {
		since = j.now.Add(-provenFor)
	}
	for key, record := range j.recorder.stages {
		j.record = record
		if j.isProvenBy(key) && j.passedSince(since, new(tally)) > 0 {
			return true
		}
	}
	return false
}

// passedSince counts the known clients outside of t that have passed the stage since a time.
func (j judge) passedSince(since time.Time, t *tally) (n int) {
	for user, h := range j.record.users.All() {
		if !h.passed.Before(since) && !t.users[user] {
			n++
		}
	}
	for address, h := range j.record.addresses.All() {
		if !h.passed.Before(since) && !t.addresses[address] && j.recorder.known.usersAt(address, j.now) != nil {
			n++
		}
	}
	return n
}

// hasEverWorked reports whether the node has had a login, or for LMTP a delivery. A single
// protocol says too little: scanners also find the ports that no user needs.
func (j judge) hasEverWorked() bool {
	if j.stage == Delivery || j.protocol == "lmtp" {
		return j.recorder.known.recipients.Size() > 0
	}
	return j.recorder.known.logins.Size() > 0
}

func (j judge) symptom(t *tally, extent Extent) Symptom {
	return Symptom{
		Protocol:  j.protocol,
		Stage:     j.stage,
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
