package clientstage

import (
	"net/netip"
	"slices"
	"time"
)

// This file decides which failures are evidence of a fault.

// A tally sums up failures.
type tally struct {
	clients   int // users or addresses
	severe    int // those of them whose failure isSevere
	attempts  int
	users     map[string]bool
	addresses map[netip.Addr]bool
	blocked   int // further addresses, which a limit has turned away
	first     time.Time
	latest    failure
}

func (t *tally) add(s failure, users ...string) {
	if t.clients == 0 {
		t.users = make(map[string]bool)
		t.addresses = make(map[netip.Addr]bool)
		t.first = s.first
	}
	t.clients++
	if s.isSevere() {
		t.severe++
	}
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

func (t *tally) countBlocked(address netip.Addr) {
	if !t.addresses[address] {
		t.blocked++
	}
}

// evidence has the failures at one stage. A failure can be in several tallies.
type evidence struct {
	known                     tally
	knownFailed, severe, hung tally // parts of known
	unrefuted                 tally // the part of known for which no callout has shown that the server works

	overQuota  tally // these are in no other tally
	faults     tally // server errors and hangs that scanners and guessers do not usually have
	refusals   tally // recipients, and logins whose credentials are known or repeated
	gateways   tally // load balancers, MTAs and limits
	configured tally // the part of gateways that no scanner can imitate

	// These are no evidence by themselves.
	all, failed tally
	neighbours  tally // unlisted peers in a private network
	persistent  tally // peers that may be gateways, or monitors
}

// latest returns the latest failure or slow attempt within Window. h may be nil.
func (h *history) latest(now time.Time, slow bool) (failure, bool) {
	if h == nil {
		return failure{}, false
	}
	for _, s := range slices.Backward(h.failures) {
		if s.slow == slow && now.Sub(s.last) < Window {
			return s, true
		}
	}
	return failure{}, false
}

// wasRefused reports whether the latest attempt within Window was an ordinary refusal. Servers delay the logins
// after one on purpose. h may be nil.
func (h *history) wasRefused(now time.Time) bool {
	s, failed := h.latest(now, false)
	return failed && !s.isSevere()
}

// gatherLasting sorts the failures, or the slow attempts, that no success has ended.
func (ev evaluator) gatherLasting(slow bool) *evidence {
	return ev.gather(func(h *history) (failure, bool) { return h.latest(ev.now, slow) })
}

// gather sorts the failures that pick finds, at most one for each client. They must be within Window.
func (ev evaluator) gather(pick func(*history) (failure, bool)) *evidence {
	e := new(evidence)
	if ev.record.isCalm(ev.now) {
		return e
	}
	for user, h := range ev.record.users.All() {
		s, found := pick(h)
		if !found || ev.ignores(user) {
			continue
		}
		// Clients often try a command once, to see whether it works.
		probed := ev.stage == Command && s.Outcome == Refused && s.count == 1
		if s.unknown || probed {
			ev.sort(e, s)
		} else {
			ev.sort(e, s, user)
		}
	}
	for address, h := range ev.record.addresses.All() {
		s, found := pick(h)
		if found && ev.only == nil {
			ev.sort(e, s, ev.usersBehind(address, s)...)
		}
	}
	return e
}

// usersBehind returns the users whom the failure of an address affects, as far as that is certain.
func (ev evaluator) usersBehind(address netip.Addr, s failure) []string {
	users := ev.recorder.known.usersAt(address, ev.now)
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

// sort adds a failure to its tallies. users are the known users whom it affects.
func (ev evaluator) sort(e *evidence, s failure, users ...string) {
	if s.OverQuota {
		e.overQuota.add(s, users...)
		return
	}
	e.all.add(s)
	if s.Outcome == Failed {
		e.failed.add(s)
	}
	if len(users) > 0 {
		e.addKnown(s, users)
	}
	if len(users) > 0 && !ev.recorder.isRefuted(s) {
		e.unrefuted.add(s, users...)
	}
	if ev.isFault(s) {
		e.faults.add(s)
	}
	if ev.stage == Delivery || ev.stage == Login && len(users) > 0 {
		e.refusals.add(s)
	}
	if ev.isNeighbour(s) {
		e.neighbours.add(s)
	}
	switch {
	case !ev.isPersistent(s):
	case s.Outcome == Failed || ev.stage == ProxyHeader || !ev.hasServed():
		e.addGateway(s)
	default:
		e.persistent.add(s)
	}
}

func (e *evidence) addKnown(s failure, users []string) {
	e.known.add(s, users...)
	if s.hung {
		e.hung.add(s, users...)
	}
	if s.Outcome == Failed {
		e.knownFailed.add(s, users...)
	}
	if s.isSevere() {
		e.severe.add(s, users...)
	}
}

// isSevere reports whether a failure is certainly not the client's own fault.
func (s *failure) isSevere() bool { return s.Outcome == Failed || s.Severe }

func (e *evidence) addGateway(s failure) {
	e.gateways.add(s)
	if s.Outcome != Unlisted {
		e.configured.add(s)
	}
}

// isFault reports whether a failure is a server error that its client is unlikely to have provoked.
func (ev evaluator) isFault(s failure) bool {
	switch {
	case s.Outcome != Failed:
		return false
	case ev.stage == TLS: // scanners reject certificates too, but only mail clients retry
		return s.count >= minRepeats
	}
	// Postfix answers guessers with 454, also if their wrong passwords came through another node.
	return ev.protocol != "submission" || ev.stage != Login
}

// isNeighbour reports whether an unlisted peer is in a private network. Admin is left out, because
// administrators and their tools try requests there.
func (ev evaluator) isNeighbour(s failure) bool {
	isPrivate := s.address.IsPrivate() || s.address.IsLoopback()
	return s.Outcome == Unlisted && isPrivate && ev.protocol != Admin
}

// isPersistent reports whether a peer that is turned away acts like a load balancer or an MTA.
func (ev evaluator) isPersistent(s failure) bool {
	if !ev.isEntrance() || s.count < minRepeats {
		return false
	}
	outlastsScan := s.Outcome == Unlisted && s.last.Sub(s.first) >= scanTime
	return s.Outcome == Failed || ev.isNeighbour(s) || outlastsScan
}

// addLimit adds the clients that a limit has turned away.
func (ev evaluator) addLimit(e *evidence) {
	s, found := ev.record.blocked.latest(ev.now, false)
	if !found {
		return
	}
	e.addGateway(s)
	for address, last := range ev.record.lastBlocked.All() {
		if ev.now.Sub(*last) < Window {
			e.gateways.countBlocked(address)
			e.configured.countBlocked(address)
		}
	}
}

// addRetries adds one failure for each unknown name whose client keeps sending the same password. Mail
// clients do that, while guessers try other passwords.
func (ev evaluator) addRetries(e *evidence) {
	if ev.only != nil || ev.record.isCalm(ev.now) {
		return
	}
	counted := make(map[uint64]bool) // by name, since a user may have several devices
	for client, h := range ev.record.unknownLogins.All() {
		s, found := h.latest(ev.now, false)
		if found && s.retries >= minRepeats && !counted[client.name] {
			counted[client.name] = true
			e.refusals.add(s)
		}
	}
}

// addPending adds the attempts that are slow and have not ended. Unknown clients count only while they
// hang, because the node and its backends delay guessers.
func (ev evaluator) addPending(e *evidence) {
	for _, p := range ev.recorder.pending {
		waited := p.waited(ev.now)
		if p.Protocol != ev.protocol || p.Stage != ev.stage || waited < SlowAfter || ev.ignores(p.knownUser) {
			continue
		}
		if ev.stage == Login && ev.record.users.Get(p.knownUser).wasRefused(ev.now) {
			continue
		}
		s := failure{
			operation: p.Operation,
			address:   p.Address,
			slow:      true,
			first:     p.at,
			last:      ev.now,
			count:     1,
			Err:       slowError{took: waited, pending: true},
			hung:      waited >= HangAfter,
		}
		if p.throttled {
			s.Result = blameThrottle(s.Result)
		}
		switch {
		case p.knownUser != "":
			e.addKnown(s, []string{p.knownUser})
		case s.hung && !p.throttled:
			e.faults.add(s)
		}
	}
}
