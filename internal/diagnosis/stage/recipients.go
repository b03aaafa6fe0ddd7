package stage

import (
	"cmp"
	"time"
)

// This file lets a node that has delivered no mail learn the recipients of other nodes.

// NeedsRecipients reports whether the recipients of other nodes would help to tell spam from an outage:
// the node has delivered no mail, and it knows no recipients or has just refused some.
func (r *Recorder) NeedsRecipients() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	deliveries := r.deliveries()
	return deliveries.counts[OK] == 0 && (r.known.recipients.Size() == 0 || !deliveries.isCalm(time.Now()))
}

// deliveries returns the record of the stage Delivery, which may be empty. r.mu is held.
func (r *Recorder) deliveries() *record {
	return cmp.Or(r.stages[stageKey{"lmtp", Delivery}], new(record))
}

// Recipients returns the known recipients, with the times of their last deliveries. It returns none
// until this node has delivered mail, so that a cluster whose nodes have all restarted starts anew.
func (r *Recorder) Recipients() map[string]time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.deliveries().counts[OK] == 0 {
		return nil
	}
	recipients := make(map[string]time.Time)
	for user, delivered := range r.known.recipients.All() {
		recipients[user] = *delivered
	}
	return recipients
}

// AddRecipients makes the Recipients of another node known, also for their earlier refusals.
func (r *Recorder) AddRecipients(recipients map[string]time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for user, delivered := range recipients {
		r.known.addRecipient(user, delivered)
	}
	now := time.Now()
	for user, h := range r.deliveries().users.All() {
		for i := range h.setbacks {
			s := &h.setbacks[i]
			s.unknown = s.unknown && !r.known.hasRecipient(user, now)
		}
	}
}
