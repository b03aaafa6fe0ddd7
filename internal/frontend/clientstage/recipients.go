package clientstage

import (
	"cmp"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/frontend/callout"
)

// This file keeps the recipients who have received mail, through this node or another one.

// A Recipient describes the last delivery to a name.
type Recipient struct {
	Delivered time.Time
	Server    string // as in package callout
}

// DeliveredAt records that another server has accepted a message for a recipient.
func (r *Recorder) DeliveredAt(server, name string) {
	r.Callouts.Delivered(server)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.known.addRecipient(name, time.Now()).Server = server
}

// NeedsRecipients reports whether the recipients of other nodes would help to tell spam from an outage:
// a delivery has failed since about the time of the last question. The question is repeated until a success,
// which may come through another node.
func (r *Recorder) NeedsRecipients(asked time.Time) bool {
	const margin = 100 * time.Millisecond // for a failure while that question was made
	r.mu.Lock()
	defer r.mu.Unlock()
	failed := r.deliveries().lastFailure
	lasts := time.Since(failed) < OutageLife && failed.After(r.lastAccepted())
	return failed.After(asked.Add(-margin)) || lasts && time.Since(asked) >= callout.Interval
}

// CanCallOut reports whether enough recipients are known for a callout after one of them was refused.
func (r *Recorder) CanCallOut() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.known.recipients.Size() > callout.LatestCandidates
}

// HasDelivered reports whether this node has delivered any mail itself.
func (r *Recorder) HasDelivered() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.deliveries().counts[OK] > 0
}

// deliveries returns the record of the stage Delivery, which may be empty. r.mu is held.
func (r *Recorder) deliveries() *record {
	return cmp.Or(r.stages[stageKey{"lmtp", Delivery}], new(record))
}

// lastAccepted returns when a delivery or a callout has last shown that deliveries work. r.mu is held.
func (r *Recorder) lastAccepted() time.Time {
	delivered := r.deliveries().lastSuccess[""]
	recovered := r.Callouts.LastRecovery()
	if recovered.After(delivered) {
		return recovered
	}
	return delivered
}

// noteAccepted records that another node has found deliveries to work. r.mu is held.
func (r *Recorder) noteAccepted(at time.Time) {
	successes := r.deliveries().lastSuccess
	if successes != nil && at.After(successes[""]) {
		successes[""] = at
	}
}

// Recipients returns the recipients who have received mail within a time, or with 0 all of them.
func (r *Recorder) Recipients(within time.Duration) map[string]Recipient {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	recipients := make(map[string]Recipient)
	for name, recipient := range r.known.recipients.All() {
		if within == 0 || now.Sub(recipient.Delivered) <= within {
			recipients[name] = *recipient
		}
	}
	return recipients
}

// AddRecipients makes the Recipients of another node known, also for their earlier refusals.
func (r *Recorder) AddRecipients(recipients map[string]Recipient) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, recipient := range recipients {
		r.noteAccepted(recipient.Delivered)
		entry := r.known.addRecipient(name, recipient.Delivered)
		if entry.Delivered.Equal(recipient.Delivered) {
			entry.Server = cmp.Or(recipient.Server, entry.Server)
		}
	}
	now := time.Now()
	for user, h := range r.deliveries().users.All() {
		// The backend has since taken the user's mail from another node.
		h.failures = slices.DeleteFunc(h.failures, func(s failure) bool { return s.Replied && recipients[user].Delivered.After(s.last) })
		for i := range h.failures {
			s := &h.failures[i]
			s.unknown = s.unknown && !r.known.hasRecipient(user, now)
		}
	}
}

// A RefusedRecipient is a recipient whose last mail was refused by a reply that blames the recipient
// or the message.
type RefusedRecipient struct {
	Name        string
	NeverWorked bool // no known delivery has succeeded
	Err         error
}

// RefusedRecipients returns those within Window. Known ones come first, since spam causes the others.
func (r *Recorder) RefusedRecipients() []RefusedRecipient {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.deliveries().isCalm(now) {
		return nil
	}
	var known, unknown []RefusedRecipient
	for name, h := range r.deliveries().users.All() {
		s, failed := h.latest(now, false)
		if !failed || s.Outcome != Refused || s.Err == nil {
			continue
		}
		refused := RefusedRecipient{Name: name, NeverWorked: r.known.recipients.Get(name) == nil, Err: s.Err}
		if s.unknown {
			unknown = append(unknown, refused)
		} else {
			known = append(known, refused)
		}
	}
	return slices.Concat(known, unknown)
}
