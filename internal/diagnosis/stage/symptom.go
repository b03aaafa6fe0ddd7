package stage

import (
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
	// minUnknownClients is the number of addresses that must fail if none of them is known.
	minUnknownClients = 5
	// minRepeats is the number of failures in a row by which one address shows a fault.
	minRepeats = 3
	// provenFor is how long the success of a known client outweighs the failures of unknown clients.
	provenFor = 30 * time.Second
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

// latest returns the latest failure or slow attempt within Window. h may be nil.
func (h *history) latest(now time.Time, slow bool) (setback, bool) {
	if h == nil {
		return setback{}, false
	}
	for _, s := range slices.Backward(h.setbacks) {
		if s.slow == slow && now.Sub(s.last) < Window {
			return s, true
		}
	}
	return setback{}, false
}

// A tally sums up setbacks.
type tally struct {
	clients   int // users or addresses
	attempts  int
	users     map[string]bool
	addresses map[netip.Addr]bool
	first     time.Time
	latest    setback
}

func (t *tally) add(s setback, users ...string) {
	if t.clients == 0 {
		t.users = make(map[string]bool)
		t.addresses = make(map[netip.Addr]bool)
		t.first = s.first
	}
	t.clients++
	t.attempts += s.count
	for _, user := range users {
		t.users[user] = true
	}
	t.addresses[AddressKey(s.address)] = true
	if s.first.Before(t.first) {
		t.first = s.first
	}
	if !s.last.Before(t.latest.last) {
		t.latest = s
	}
}

// evidence has the setbacks at one stage. A setback can be in several tallies.
type evidence struct {
	all, failed, unlisted tally
	known, knownFailed    tally
	hung                  tally // a part of known
	persistent            tally // unlisted peers that keep trying, as load balancers do and scanners do not
	retrying              tally // clients that keep sending the same credentials or rejecting the certificate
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

// gatherLasting sorts the failures, or the slow attempts, that no success has ended.
func (j judge) gatherLasting(slow bool) *evidence {
	return j.gather(func(h *history) (setback, bool) { return h.latest(j.now, slow) })
}

// gather sorts the setbacks that pick finds, at most one for each client. They must be within Window.
func (j judge) gather(pick func(*history) (setback, bool)) *evidence {
	e := new(evidence)
	if j.record.isCalm(j.now) {
		return e
	}
	for user, h := range j.record.users.All() {
		s, found := pick(h)
		if !found || j.ignores(user) {
			continue
		}
		// Clients often try a command once, to see whether it works.
		probed := j.stage == Command && s.Outcome == Refused && s.count == 1
		if s.unknown || probed {
			e.add(s)
		} else {
			e.add(s, user)
		}
	}
	for address, h := range j.record.addresses.All() {
		s, found := pick(h)
		if found && j.only == nil {
			e.add(s, j.usersBehind(address, s)...)
		}
	}
	return e
}

// usersBehind returns the users whom the setback of an address affects, as far as that is certain.
func (j judge) usersBehind(address netip.Addr, s setback) []string {
	users := j.recorder.known.usersAt(address, j.now)
	switch {
	case s.unknown || len(users) == 0:
		return nil
	case s.Outcome == Failed:
		return users
	case s.count == 1: // mobile networks lose connections
		return nil
	case len(users) >= sharedFrom: // health checks and unknown clients may come from there too
		return nil
	}
	return users[:1]
}

func (e *evidence) add(s setback, users ...string) {
	e.all.add(s)
	if len(users) > 0 {
		e.known.add(s, users...)
	}
	if len(users) > 0 && s.hung {
		e.hung.add(s, users...)
	}
	if len(users) > 0 && s.Outcome == Failed {
		e.knownFailed.add(s, users...)
	}
	switch s.Outcome {
	case Failed:
		e.failed.add(s)
	case Unlisted:
		e.unlisted.add(s)
	}
	if s.Outcome == Unlisted && s.count >= minRepeats {
		e.persistent.add(s)
	}
	if s.retries >= minRepeats && (s.Outcome == Failed || s.unknown) {
		e.retrying.add(s)
	}
}

// failure applies the rules, those with the best evidence first.
func (j judge) failure() Symptom {
	if blocked := j.record.blocked; j.now.Sub(blocked.last) < Window {
		var t tally
		t.add(blocked)
		return j.symptom(&t, Many)
	}
	e := j.gatherLasting(false)
	known := j.failureOfKnown(e)
	listed := j.stage == ProxyHeader || j.protocol == Admin // only addresses in proxy_from fail here
	switch {
	case known.Extent != none:
		return known
	case j.stage == ProxyHeader && e.failed.attempts >= minRepeats && !j.anyHasJustPassed() && !j.servesClients():
		return j.symptom(&e.failed, Most) // all users of the protocol are behind these load balancers
	case listed && e.failed.attempts >= minRepeats:
		return j.symptom(&e.failed, Many)
	case listed && e.failed.attempts > 0:
		return j.symptom(&e.failed, Isolated)
	}
	return j.failureOfUnknownClients(e)
}

// failureOfKnown finds faults that affect clients who have worked before.
func (j judge) failureOfKnown(e *evidence) Symptom {
	refused := j.extentOf(&e.known, minRefusedShare)
	failed := j.extentOf(&e.knownFailed, minFailedShare)
	if failed >= refused {
		return j.symptom(&e.knownFailed, failed)
	}
	return j.symptom(&e.known, refused)
}

// failureOfUnknownClients finds faults that keep clients from ever becoming known.
func (j judge) failureOfUnknownClients(e *evidence) Symptom {
	neverWorked := !j.hasEverWorked() && j.protocol != Admin // users do not need that listener
	// Postfix answers guessers with 454, also if their wrong passwords came through another node.
	provokable := j.protocol == "submission" && j.stage == Login
	// Scanners and guessers fail at a healthy node too, but only mail clients retry.
	ifRetried := Isolated
	if len(e.retrying.addresses) >= minUnknownClients {
		ifRetried = j.extentOfUnknown(&e.retrying)
	}
	manyFail := len(e.failed.addresses) >= minUnknownClients && !provokable && !j.isProven()
	manyBounce := j.stage == Delivery && e.all.clients >= minUnknownClients // only trusted MTAs get so far
	switch {
	case manyBounce && (neverWorked || e.known.clients > 0 && j.passedSince(e.all.first, &e.all) == 0):
		return j.symptom(&e.all, Most)
	case manyFail && j.stage == TLS: // anybody can reject a certificate
		return j.symptom(&e.failed, ifRetried)
	case manyFail:
		return j.symptom(&e.failed, j.extentOfUnknown(&e.failed))
	case len(e.all.addresses) >= minUnknownClients && neverWorked && e.unlisted.clients == 0:
		return j.symptom(&e.all, ifRetried)
	case e.failed.attempts >= minRepeats && neverWorked:
		return j.symptom(&e.failed, Isolated)
	case e.persistent.clients > 0 && !j.servesClients():
		return j.symptom(&e.persistent, Isolated)
	case e.unlisted.clients > 0 && neverWorked:
		return j.symptom(&e.unlisted, Isolated)
	case e.unlisted.clients > 0:
		return j.symptom(&e.unlisted, Doubtful)
	case e.all.clients > 0 && j.stage == Accept:
		return j.symptom(&e.all, Doubtful)
	case len(e.all.addresses) >= minUnknownClients && (j.stage == TLS || j.stage == Login) && !j.isProven():
		return j.symptom(&e.all, Doubtful)
	}
	return Symptom{}
}

// extentOfUnknown is extentOf for unknown clients that show a fault. Their addresses stand in for users.
func (j judge) extentOfUnknown(t *tally) Extent {
	if IsMost(len(t.addresses), j.passedSince(t.first, t)) {
		return Most
	}
	return Many
}

// slowness has the extent Most only if the clients hang. Unknown clients count only while they hang,
// because the node and its backends delay guessers.
func (j judge) slowness() Symptom {
	e := j.gatherLasting(true)
	var unknownHung tally
	for _, p := range j.recorder.pending {
		waited := j.now.Sub(p.at)
		if p.Protocol != j.protocol || p.Stage != j.stage || waited < SlowAfter || j.ignores(p.knownUser) {
			continue
		}
		s := setback{operation: p.Operation, address: p.Address, slow: true, first: p.at, last: j.now, count: 1}
		s.Err = slowError{took: waited, pending: true}
		s.hung = waited >= HangAfter
		if p.throttled {
			s.Result = blameThrottle(s.Result)
		}
		switch {
		case p.knownUser != "":
			e.add(s, p.knownUser)
		case s.hung && !p.throttled:
			unknownHung.add(s)
		}
	}
	switch {
	case j.extentOf(&e.hung, minRefusedShare) == Most:
		return j.symptom(&e.known, Most)
	case len(unknownHung.addresses) >= minUnknownClients && !j.isProven():
		return j.symptom(&unknownHung, j.extentOfUnknown(&unknownHung))
	}
	return j.symptom(&e.known, min(j.extentOf(&e.known, minRefusedShare), Many))
}

// extentOf compares the users in t with the known clients that have passed the stage meanwhile.
func (j judge) extentOf(t *tally, minShare int) Extent {
	affected := len(t.users)
	if affected < 2 {
		return none
	}
	working := j.passedSince(t.first, t)
	switch {
	case affected < minUsers && working > 0, affected*100 < (affected+working)*minShare:
		return none
	case t.clients == 1 && t.attempts < minRepeats:
		return none
	case t.clients == 1: // a shared address
		return Isolated
	case t.clients >= minUsers && IsMost(affected, working):
		return Most
	}
	return Many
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

// anyHasJustPassed reports whether any address, known or not, has just passed the stage.
func (j judge) anyHasJustPassed() bool {
	for _, h := range j.record.addresses.All() {
		if j.now.Sub(h.passed) < provenFor {
			return true
		}
	}
	return false
}

// isProven reports whether a known client has just passed the stage. For TLS any protocol will do,
// since all have the same certificates.
func (j judge) isProven() bool {
	for key, record := range j.recorder.stages {
		j.record = record
		proves := key == j.stageKey || key.stage == TLS && j.stage == TLS
		if proves && j.passedSince(j.now.Add(-provenFor), new(tally)) > 0 {
			return true
		}
	}
	return false
}

// servesClients reports whether the protocol has just had a login or a delivery.
// For health checks, a login by any protocol shows that clients still arrive.
func (j judge) servesClients() bool {
	protocol := j.protocol
	for j.stageKey = range j.recorder.stages {
		own := j.protocol == protocol && (j.stage == Login || j.stage == Delivery)
		other := protocol == Admin && j.stage == Login
		if (own || other) && j.isProven() {
			return true
		}
	}
	return false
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
		Addresses: len(t.addresses),
		Clients:   t.clients,
		Result:    t.latest.Result,
		Operation: t.latest.operation,
		Address:   t.latest.address,
		At:        t.latest.last,
	}
}
