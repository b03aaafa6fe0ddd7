package mailwatch

import (
	"cmp"
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// The backlog of a mailbox is the set of messages that it had when its position began: at the first
// poll, or after a reset. Their UIDs do not tell old from new mail, so dates or flags must.

const (
	// maxZoneError is the largest difference between two time zones.
	maxZoneError = 26 * time.Hour
	// dateResolution covers whole seconds in dates, and the error of a measured clock offset.
	dateResolution = 3 * time.Second
	// dateBatch is the number of dates that are fetched at a time.
	dateBatch = 1000
	// maxCreated is the number of messages up to which all of a new mailbox is reported, because the
	// user may have moved them there. A larger one was probably renamed or shared.
	maxCreated = 1000
)

// A serverClock is the result of upstream.Peeker.ClockOffset. One poll measures it at most once.
type serverClock struct {
	offset time.Duration
	known  bool
}

// backlogEnd returns the first UID after the backlog. Earlier versions did not store it.
func (s *scan) backlogEnd() imap.UID { return cmp.Or(s.position.BacklogEnd, s.box.Counts.UIDNext) }

// findBacklog returns the new messages that are left in the backlog, or more than a batch of them.
// It leaves the mailbox open if there are any.
func (s *scan) findBacklog(ctx context.Context) (imap.UIDSet, error) {
	if s.box.Counts.Messages == 0 || s.position.Next >= s.backlogEnd() {
		return nil, nil
	}
	uids := uidRange(s.position.Next, s.backlogEnd())
	if s.position.ByUnseen {
		return s.server.OpenUnseen(ctx, &s.box.Info, uids)
	}
	err := s.measureClock(ctx, uids)
	if err != nil {
		return nil, err
	}
	after, until := newDates(s.position, s.poll.clock, time.Now())
	if s.position.Created && s.box.Counts.Messages <= maxCreated {
		s.arrivalsAfter = after
		return s.server.Open(ctx, &s.box.Info, uids, time.Time{})
	}
	return s.receivedBetween(ctx, uids, after, until)
}

// measureClock measures the server's clock by the first of these messages, unless it is known.
func (s *scan) measureClock(ctx context.Context, uids imap.UIDSet) error {
	clock := &s.poll.clock
	if clock.known || !s.server.HasClock() {
		return nil
	}
	first, err := s.server.OpenFirst(ctx, &s.box.Info, uids)
	if err != nil || first == 0 {
		return err
	}
	clock.offset, clock.known, err = s.server.ClockOffset(ctx, first)
	return err
}

// newDates returns the range of the INTERNALDATEs of the new messages in a backlog.
func newDates(pos *position, clock serverClock, now time.Time) (after, until time.Time) {
	after = pos.At.Add(clock.offset)
	until = now.Add(clock.offset + dateResolution)
	switch {
	case pos.Created && clock.known:
		// No earlier poll has reported this mail, so a wide range repeats nothing.
		after = after.Add(-dateResolution)
	case pos.Created:
		after = after.Add(-maxZoneError)
		until = until.Add(maxZoneError)
	case !clock.known:
		// The clock may be fast, or old mail may have a wrong date. The longer the watch has been
		// blind, the likelier it is that a date in the future belongs to new mail.
		until = until.Add(min(now.Sub(pos.At), maxZoneError))
	}
	return after, until
}

// receivedBetween returns those of uids whose INTERNALDATE is in a range, or more than a batch of
// them. It reads all dates, because a restore may have numbered the messages in any order.
func (s *scan) receivedBetween(ctx context.Context, uids imap.UIDSet, after, until time.Time) (imap.UIDSet, error) {
	candidates, err := s.server.Open(ctx, &s.box.Info, uids, after)
	if err != nil {
		return nil, err
	}
	var chosen imap.UIDSet
	for chunk := range uidset.Chunks(candidates, dateBatch) {
		found, err := s.server.Fetch(ctx, chunk, false)
		if err != nil {
			return nil, err
		}
		for _, uid := range uidset.List(chunk) {
			m := found[uid]
			if m != nil && m.Received.After(after) && !m.Received.After(until) {
				chosen.AddNum(uid)
			}
		}
		if uidset.Count(chosen) > maxBatch {
			break
		}
	}
	return chosen, nil
}

// reportBacklog reports the first of the new messages in the backlog.
func (s *scan) reportBacklog(ctx context.Context, uids imap.UIDSet) error {
	absentAt := s.position.At.Add(s.poll.clock.offset)
	if s.position.ByUnseen {
		absentAt = time.Time{} // unread mail of any age may have been delivered here
	}
	all, err := s.reportBatch(ctx, uids, absentAt)
	if !all {
		return err
	}
	s.endBacklog()
	if s.position.Next < s.box.Counts.UIDNext {
		s.poll.unfinished = true // mail has arrived since the backlog began
	}
	return err
}

// endBacklog moves the position past the old messages in the backlog.
func (s *scan) endBacklog() {
	pos := s.position
	pos.Next = max(pos.Next, s.backlogEnd())
	if pos.LastUID != 0 && pos.Next >= s.box.Counts.UIDNext {
		pos.At = s.begun
	}
	pos.ByDate = false
	pos.ByUnseen = false
	pos.Created = false
	pos.BacklogEnd = 0
}
