package clientstage

import (
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/frontend/callout"
)

// This file gives package callout its inputs, and turns its results into symptoms.

// RefusedAt says that the failure which was just recorded for a recipient is a server's reply to RCPT.
func (r *Recorder) RefusedAt(server, name string) {
	isNews := r.markRefusal(server, name)
	if isNews {
		r.Callouts.RequestSoon(server)
	} else {
		r.Callouts.Request(server)
	}
}

// markRefusal adds the server to a recipient's last failure. It reports whether that is the first one of a
// known recipient.
func (r *Recorder) markRefusal(server, name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.deliveries().users.Get(name)
	if h == nil || len(h.failures) == 0 {
		return false
	}
	s := &h.failures[len(h.failures)-1]
	s.atRcpt = true
	s.server = server
	return !s.unknown && s.count == 1
}

// Candidates returns all known recipients, in any order.
func (r *Recorder) Candidates() (list []callout.Candidate) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	refused := make(map[string]bool)
	for name, h := range r.deliveries().users.All() {
		_, refused[name] = h.latest(now, false)
	}
	for name, last := range r.known.recipients.All() {
		list = append(list, callout.Candidate{Name: name, Server: last.Server, Delivered: last.Delivered, Refused: refused[name]})
	}
	return list
}

// isRefuted reports whether a failure shows no outage, because the server accepts other recipients.
// This is assumed until a callout has ended. r.mu is held.
func (r *Recorder) isRefuted(s failure) bool {
	return s.atRcpt && !r.Callouts.Status(s.server).NoneAccepted
}

// failureOfCallouts finds a server that refuses everybody, however little mail arrives.
func (ev evaluator) failureOfCallouts() Symptom {
	t := ev.refusedInCallouts(callout.MinRefused)
	if t.clients == 0 {
		return Symptom{}
	}
	return ev.symptom(t, Most)
}

// refusedInCallouts returns the recipients of the current callouts that have had at least so many refusals.
func (ev evaluator) refusedInCallouts(atLeast int) *tally {
	refused := new(tally)
	if ev.stage != Delivery {
		return refused
	}
	for _, failed := range ev.recorder.Callouts.Failures() {
		if len(failed.Refused) < atLeast {
			continue
		}
		s := failure{
			first:   failed.At,
			last:    failed.At,
			count:   1,
			Outcome: Refused,
			Err:     fmt.Errorf("recipients who have received mail before are refused in a test: %w", failed.Err),
		}
		for _, name := range failed.Refused {
			if !ev.ignores(name) {
				refused.add(s, name)
			}
		}
	}
	return refused
}
