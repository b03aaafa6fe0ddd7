package mailwatch

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// IMAP does not tell how a message came into a mailbox, so newmail.Message.Arrived is a guess. It
// rests on two facts: clients mark the messages that they append, and moved or copied messages keep
// their INTERNALDATE. A date of the server alone never outweighs this machine's clock, since the
// server's clock or time zone may be wrong. In doubt a message has arrived.

const (
	// slowDelivery is the usual limit for the time from the INTERNALDATE of a delivered message to its
	// SAVEDATE.
	slowDelivery = 5 * time.Second
	// clearlyOlder is a difference between two dates that neither a slow delivery nor the usual
	// drift of clocks explains.
	clearlyOlder = 10 * time.Minute
)

// looksDelivered reports whether a message was delivered to its mailbox, where it was not at the
// time absentAt. live means that it came there within the last seconds.
func looksDelivered(m *upstream.Peeked, box *mailstore.Info, absentAt time.Time, live bool) bool {
	switch {
	case writtenByUser(m, box):
		return false
	case m.Received.IsZero():
		return true
	case m.Saved.IsZero():
		return !datedBefore(m, absentAt)
	default:
		return !savedLater(m, absentAt, live)
	}
}

// writtenByUser reports whether the flags or the mailbox show that a client has stored the message.
func writtenByUser(m *upstream.Peeked, box *mailstore.Info) bool {
	draft := m.Flags.System&mailbox.Draft != 0
	filed := isSeen(m) && box.Name != mailbox.Inbox
	return draft || filed || isOutgoing(box)
}

// isOutgoing reports whether a mailbox is for sent mail or drafts. Cyrus and Courier mark none by
// default, so the usual names count too.
func isOutgoing(box *mailstore.Info) bool {
	switch strings.TrimPrefix(box.Name, mailbox.Inbox+mailbox.Delimiter) {
	case "Sent", "Sent Items", "Sent Messages", "Drafts":
		return true
	}
	return slices.Contains(box.SpecialUse, imap.MailboxAttrSent) || slices.Contains(box.SpecialUse, imap.MailboxAttrDrafts)
}

func isSeen(m *upstream.Peeked) bool { return m.Flags.System&mailbox.Seen != 0 }

// savedLater reports whether a message came into its mailbox after it was received. Both dates are
// the server's, so its clock cancels out. A small gap needs a second sign, because a delivery may be
// slow, and because a change of flags may renew the SAVEDATE in a Maildir.
func savedLater(m *upstream.Peeked, absentAt time.Time, live bool) bool {
	gap := m.Saved.Sub(m.Received)
	if gap <= slowDelivery {
		return false
	}
	if live && (isSeen(m) || gap > clearlyOlder) {
		return true
	}
	return absentAt.Sub(m.Received) > slowDelivery && !sentAfter(m, absentAt)
}

// datedBefore reports whether a message without SAVEDATE was received clearly before a time of this
// machine. The sender's clock must confirm this, unless no wrong time zone could explain the date.
func datedBefore(m *upstream.Peeked, absentAt time.Time) bool {
	age := absentAt.Sub(m.Received)
	if age <= clearlyOlder || sentAfter(m, absentAt.Add(-clearlyOlder)) {
		return false
	}
	confirmed := m.Summary != nil && m.Summary.Date.Sub(m.Received).Abs() <= clearlyOlder
	return confirmed || age > maxZoneError
}

// sentAfter reports whether the Date field of a message is after a time.
func sentAfter(m *upstream.Peeked, t time.Time) bool {
	return m.Summary != nil && m.Summary.Date.After(t)
}

// A fingerprint is equal for all copies of a message.
type fingerprint uint32

func fingerprintOf(m *upstream.Peeked) fingerprint {
	return fingerprint(m.Digest + uint32(m.Received.Unix()))
}

// A location is the place of a message.
type location struct {
	Mailbox string   `json:"mailbox"`
	UID     imap.UID `json:"uid"`
}

// maxRecent is the number of arrivals that the state of an account remembers.
const maxRecent = 128

// repeatsArrival reports whether a message that looks delivered has arrived before, and was moved
// or copied by the user. It records a first arrival.
//
// A filter's copy in a second mailbox is an arrival of its own. It is saved as early as the
// original, and the original is still there.
func (s *scan) repeatsArrival(ctx context.Context, m *upstream.Peeked) (bool, error) {
	state, id := s.poll.state, fingerprintOf(m)
	if !slices.Contains(state.Recent, id) {
		state.remember(id)
		if len(s.poll.watched) > 1 {
			state.locate(id, location{s.box.Name, m.UID})
		}
		return false, nil
	}
	original, known := state.Originals[id]
	savedWithOriginal := m.Saved.IsZero() || m.Saved.Sub(m.Received) <= slowDelivery
	if !known || !savedWithOriginal || isSeen(m) || original.Mailbox == s.box.Name {
		return true, nil
	}
	there, err := s.stillThere(ctx, original)
	return !there, err
}

func (s *state) remember(id fingerprint) {
	s.Recent = append(s.Recent, id)
	for len(s.Recent) > maxRecent {
		delete(s.Originals, s.Recent[0])
		s.Recent = s.Recent[1:]
	}
}

func (s *state) locate(id fingerprint, at location) {
	if s.Originals == nil {
		s.Originals = map[fingerprint]location{}
	}
	s.Originals[id] = at
}

// stillThere reports whether a message exists without \Deleted, which clients without MOVE set after
// their copy. It opens the message's mailbox in place of that of the scan.
func (s *scan) stillThere(ctx context.Context, at location) (bool, error) {
	pos := s.poll.state.Positions[at.Mailbox]
	if pos == nil {
		return false, nil
	}
	box := mailstore.Info{Name: at.Mailbox, UIDValidity: pos.UIDValidity}
	present, err := s.server.Open(ctx, &box, uidset.Of(at.UID), time.Time{})
	var found map[imap.UID]*upstream.Peeked
	if err == nil && len(present) > 0 {
		found, err = s.server.Fetch(ctx, present, false)
	}
	if err != nil && (s.server.Broken() || transient(err)) {
		return false, err
	}
	// After any other refusal the message counts as gone: its mailbox may have been deleted.
	original := found[at.UID]
	return original != nil && original.Flags.System&mailbox.Deleted == 0, nil
}
