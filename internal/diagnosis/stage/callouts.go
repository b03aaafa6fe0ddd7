package stage

import (
	"fmt"
	"slices"
	"time"
)

// A refusal of RCPT does not show whether the recipient or the server is broken. So the node offers
// the server other recipients, without sending a message. Exim calls this a callout. This file schedules
// callouts, and keeps their results.

const (
	// CalloutSize is the number of users whom a callout offers, unless one is accepted.
	CalloutSize = 10
	// latestCandidates is the number of the latest recipients with whom a callout begins.
	latestCandidates = 3
	// MinRefused recipients show an outage if a site has no further ones.
	MinRefused = 2
	// calloutPause is the time between two callouts of a server. After the first refusal of a known recipient,
	// the pause is only shortCalloutPause, so that users leave a broken server soon.
	calloutPause      = 10 * time.Second
	shortCalloutPause = 2 * time.Second
	// maxCandidates leaves room for recipients who have moved to another server.
	maxCandidates = 2 * CalloutSize
	// maxCalloutServers limits the servers with a callout, since a lookup can name any number.
	maxCalloutServers = 100
)

// ThisNode stands for the server if the node itself has refused a recipient, or has stored the mail.
const ThisNode = ""

// A Callout asks whether a server accepts any recipient who has received mail before.
type Callout struct {
	Server string // the address of an LMTP server, or ThisNode
	// Candidates has the recipients to offer, the best first. Some may belong to other servers.
	Candidates []Candidate
}

// A Candidate is a recipient for a Callout.
type Candidate struct {
	Name string
	Recipient
}

// A CalloutResult is the result of a Callout. It is zero if no recipient could be offered.
type CalloutResult struct {
	Accepted bool
	Refused  []string // empty if a recipient was accepted
	Err      error    // the last refusal
}

// IsOutage reports whether the server refuses everybody.
func (t CalloutResult) IsOutage() bool { return len(t.Refused) >= MinRefused }

// A calloutState has the callouts of one server.
type calloutState struct {
	due     time.Time // of the next callout; zero if none is needed
	began   time.Time // the last callout
	running bool
	// unproven means that the last callout has found no recipient whom the server accepts.
	unproven bool
	failure  CalloutResult // the last one with refusals, unless the server has accepted a recipient since
	failedAt time.Time
	accepted time.Time // the last delivery
}

// dueAfter makes a callout due when a pause after the last one has passed.
func (t *calloutState) dueAfter(pause time.Duration) {
	due := t.began.Add(pause)
	if t.due.IsZero() || due.Before(t.due) {
		t.due = due
	}
}

// RefusedAt says that the failure which was just recorded for a recipient is a server's reply to RCPT.
func (r *Recorder) RefusedAt(server, name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pause := calloutPause
	h := r.deliveries().users.Get(name)
	if h != nil && len(h.setbacks) > 0 {
		s := &h.setbacks[len(h.setbacks)-1]
		s.atRcpt = true
		s.server = server
		if !s.unknown && s.count == 1 {
			pause = shortCalloutPause
		}
	}
	r.callouts.Limited(server, maxCalloutServers).dueAfter(pause)
}

// RequestCallout makes a callout of a server due, after the usual pause.
func (r *Recorder) RequestCallout(server string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.callouts.Limited(server, maxCalloutServers).dueAfter(calloutPause)
}

// ForgetCallouts ends the failed callouts of a server, because another node or an administrator has cleared it.
func (r *Recorder) ForgetCallouts(server string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endCallouts(server)
	r.noteAccepted(time.Now())
}

// endCallouts follows a delivery, which makes a callout needless. r.mu is held.
func (r *Recorder) endCallouts(server string) {
	t := r.callouts.Get(server)
	if t != nil {
		*t = calloutState{began: t.began, running: t.running, accepted: time.Now()}
	}
}

// BeginCallouts returns the callouts that are due. The caller must call EndCallout for each.
func (r *Recorder) BeginCallouts() (list []Callout) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	var servers []string
	for server, t := range r.callouts.All() {
		if t.running || t.due.IsZero() || now.Before(t.due) {
			continue
		}
		t.due = time.Time{}
		t.began = now
		t.running = true
		servers = append(servers, server)
	}
	for _, server := range servers {
		list = append(list, r.calloutOf(server, now))
	}
	return list
}

// calloutOf chooses the recipients of a server. Those who were refused come later, so that a few removed
// users cannot fail one callout after the other. Those of other servers come last. r.mu is held.
func (r *Recorder) calloutOf(server string, now time.Time) Callout {
	refused := make(map[string]bool)
	for name, h := range r.deliveries().users.All() {
		_, refused[name] = h.latest(now, false)
	}
	if t := r.callouts.Get(server); t != nil {
		for _, name := range t.failure.Refused {
			refused[name] = true
		}
	}

	var own, ownRefused, others []Candidate
	for name, recipient := range r.known.recipients.All() {
		c := Candidate{name, *recipient}
		switch {
		case server != ThisNode && recipient.Server != server:
			others = append(others, c)
		case refused[name]:
			ownRefused = append(ownRefused, c)
		default:
			own = append(own, c)
		}
	}
	list := slices.Concat(spread(own), spread(ownRefused), spread(others))
	return Callout{Server: server, Candidates: list[:min(len(list), maxCandidates)]}
}

// spread puts the latest candidates first, and then earlier ones at equal distances, from the earliest on.
// The latest ones may all belong to one customer who has left.
func spread(list []Candidate) []Candidate {
	const samples = 4
	slices.SortFunc(list, func(a, b Candidate) int { return b.Delivered.Compare(a.Delivered) })
	out := slices.Clone(list[:min(len(list), latestCandidates)])
	earlier := list[len(out):]
	slices.Reverse(earlier)
	distance := max(len(earlier)/samples, 1)
	for first := range distance {
		for i := first; i < len(earlier); i += distance {
			out = append(out, earlier[i])
		}
	}
	return out
}

// EndCallout records the result of a callout that BeginCallouts has returned. Callouts of a server that refuses
// everybody are repeated, so that the outage stays visible without mail, and its end shows. EndCallout
// returns false if a delivery has outdated the result.
func (r *Recorder) EndCallout(server string, result CalloutResult) (current bool) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.callouts.Limited(server, maxCalloutServers)
	t.running = false
	if t.accepted.After(t.began) {
		return false
	}
	if result.Accepted && t.unproven {
		r.noteAccepted(now)
	}
	t.unproven = !result.Accepted
	if result.Accepted || len(result.Refused) > 0 {
		t.failure = result
		t.failedAt = now
	}
	if t.failure.IsOutage() && now.Sub(t.failedAt) < Window {
		t.dueAfter(calloutPause)
	}
	return true
}

// isRefuted reports whether a setback shows no outage, because the server accepts other recipients.
// This is assumed until a callout has ended. r.mu is held.
func (r *Recorder) isRefuted(s setback) bool {
	if !s.atRcpt {
		return false
	}
	t := r.callouts.Get(s.server)
	return t == nil || !t.unproven
}

// failureOfCallouts finds a server that refuses everybody, however little mail arrives.
func (j judge) failureOfCallouts() Symptom {
	t := j.refusedInCallouts(MinRefused)
	if t.clients == 0 {
		return Symptom{}
	}
	return j.symptom(t, Most)
}

// refusedInCallouts returns the recipients of the current callouts that have had at least so many refusals.
func (j judge) refusedInCallouts(atLeast int) *tally {
	refused := new(tally)
	if j.stage != Delivery {
		return refused
	}
	for _, t := range j.recorder.callouts.All() {
		if len(t.failure.Refused) < atLeast || j.now.Sub(t.failedAt) >= Window {
			continue
		}
		s := setback{first: t.failedAt, last: t.failedAt, count: 1}
		s.Outcome = Refused
		s.Err = fmt.Errorf("recipients who have received mail before are refused in a test: %w", t.failure.Err)
		for _, name := range t.failure.Refused {
			if !j.ignores(name) {
				refused.add(s, name)
			}
		}
	}
	return refused
}
