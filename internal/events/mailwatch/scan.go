package mailwatch

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

const (
	// maxBatch limits the mails of one poll, and so the size of its transaction.
	maxBatch = 100
	// maxBatchText limits the bytes of message text that one poll keeps in memory.
	maxBatchText = 64 << 20
)

// A scan is the part of a poll that compares one mailbox with its position.
type scan struct {
	poll     *poll
	server   *upstream.Peeker
	box      upstream.PeekedStatus
	position *position // in the poll's state
	begun    time.Time
	// arrivalsAfter is set for a backlog that is reported with its old messages. It is their last date.
	arrivalsAfter time.Time
}

// run reports the next new messages of the mailbox. With verify, it looks for signs of a restore
// even if the status shows no new message.
func (s *scan) run(ctx context.Context, verify bool) error {
	pos := s.position
	pos.IDs = pos.IDs.withCurrent(s.box.ID)
	if !verify && s.statusFits() && !pos.hasBacklog() && pos.Next >= s.box.Counts.UIDNext {
		return nil
	}
	present, valid, err := s.openAtPosition(ctx)
	if err != nil {
		return err
	}
	if !valid {
		s.restart()
	}
	if pos.hasBacklog() {
		backlog, err := s.findBacklog(ctx)
		if err != nil {
			return err
		}
		if len(backlog) > 0 {
			return s.reportBacklog(ctx, backlog)
		}
		s.endBacklog()
	}
	return s.reportNew(ctx, uidset.Above(present, pos.Next-1))
}

// statusFits reports whether the status of the mailbox agrees with the position.
func (s *scan) statusFits() bool {
	lostUIDs := s.position.Next > s.box.Counts.UIDNext && !s.box.NoUIDNext
	return s.position.UIDValidity == s.box.UIDValidity && s.position.Next > 0 && !lostUIDs
}

// openAtPosition returns the UIDs of the messages from the last reported one on, and leaves the
// mailbox open if there are any. valid is false if the position does not belong to these UIDs.
func (s *scan) openAtPosition(ctx context.Context) (present imap.UIDSet, valid bool, err error) {
	if !s.statusFits() {
		return nil, false, nil
	}
	pos := s.position
	first := cmp.Or(pos.LastUID, pos.Next)
	if first >= s.box.Counts.UIDNext {
		return nil, true, nil
	}
	present, err = s.server.Open(ctx, &s.box.Info, uidRange(first, s.box.Counts.UIDNext), time.Time{})
	if err != nil {
		return nil, false, err
	}
	if pos.LastUID == 0 || !present.Contains(pos.LastUID) {
		return present, true, nil
	}
	// A restore from a backup may keep UIDVALIDITY, and give the last UID to another message.
	found, err := s.server.Fetch(ctx, uidset.Of(pos.LastUID), false)
	if err != nil {
		return nil, false, err
	}
	last := found[pos.LastUID]
	if last != nil && !last.Received.IsZero() && last.Received.Unix() != pos.LastDate {
		return nil, false, nil
	}
	return present, true, nil
}

// uidRange returns the UIDs from first on that are below end.
func uidRange(first, end imap.UID) imap.UIDSet { return imap.UIDSet{{Start: first, Stop: end - 1}} }

// restart begins with the present UIDs of the mailbox: for the first time, or after a reset. The
// messages that it has now are the backlog, in which old and new mail is mixed.
func (s *scan) restart() {
	pos := s.position
	reset := pos.UIDValidity != 0
	start := s.poll.w.o.Start
	switch {
	case pos.ByUnseen: // the rest of the unread mail is still wanted, whatever its dates are
		start = StartWithUnseen
	case reset || pos.Created:
		start = StartAtListing
	}
	pos.UIDValidity = s.box.UIDValidity
	pos.Next = 1
	pos.BacklogEnd = s.box.Counts.UIDNext
	pos.LastUID = 0
	pos.LastDate = 0
	pos.ByDate = start == StartAtListing
	pos.ByUnseen = start == StartWithUnseen
	if start == StartAtFirstPoll {
		s.endBacklog()
	}
	delete(s.poll.account.suspects, s.box.Name)
	if reset {
		s.poll.state.LastReset = time.Now().UTC()
		box := newmail.Mailbox{ID: s.box.ID, Name: s.box.Name, UIDValidity: s.box.UIDValidity}
		s.poll.reportStatus(newmail.Status{Kind: newmail.WatchReset, Mailbox: box})
	}
}

// reportNew reports the first of these messages, which are above the position. If there are none
// the position stays, because a message may become visible later than its UID.
func (s *scan) reportNew(ctx context.Context, uids imap.UIDSet) error {
	if len(uids) == 0 {
		delete(s.poll.account.suspects, s.box.Name)
		return nil
	}
	absentAt := s.position.At
	if s.poll.account.polled.After(absentAt) {
		absentAt = s.poll.account.polled
	}
	all, err := s.reportBatch(ctx, uids, absentAt)
	if all {
		s.position.At = s.begun
	}
	return err
}

// reportBatch reports as many of the messages as the poll has room for, and tells whether that was
// all of them. They were not in the mailbox at the time absentAt.
func (s *scan) reportBatch(ctx context.Context, uids imap.UIDSet, absentAt time.Time) (all bool, err error) {
	batch := firstUIDs(uids, s.poll.room())
	messages, fetchErr := s.fetch(ctx, batch, uids)
	for _, m := range messages {
		err := s.reportMessage(ctx, m, absentAt)
		if err != nil {
			return false, cmp.Or(fetchErr, err)
		}
	}
	all = len(messages) == int(uidset.Count(uids))
	if !all && fetchErr == nil { // after a failure, the backoff applies
		s.poll.unfinished = true
	}
	return all, fetchErr
}

// room returns the number of further mails that the poll may report.
func (p *poll) room() int {
	if p.positionsOnly {
		return 0
	}
	limit := maxBatch
	if p.w.o.TextLimit > 0 {
		limit = min(limit, max(1, maxBatchText/p.w.o.TextLimit))
	}
	return limit - p.mails
}

// firstUIDs returns the lowest n UIDs of a set, or all if it has fewer.
func firstUIDs(uids imap.UIDSet, n int) []imap.UID {
	var list []imap.UID
	for _, r := range uids {
		for uid := r.Start; uid <= r.Stop && len(list) < n; uid++ {
			list = append(list, uid)
		}
	}
	return list
}

// reportMessage moves the position past a message, and reports it.
func (s *scan) reportMessage(ctx context.Context, m *upstream.Peeked, absentAt time.Time) error {
	p := s.poll
	old := m.Received.Before(s.arrivalsAfter) && !m.Received.IsZero()
	arrived := !old && looksDelivered(m, &s.box.Info, absentAt, p.live)
	if arrived && m.Summary != nil {
		repeat, err := s.repeatsArrival(ctx, m)
		if err != nil {
			return err
		}
		arrived = !repeat
	}
	now := time.Now().UTC()
	p.state.LastMail = now
	s.position.Next = m.UID + 1
	if !m.Received.IsZero() {
		s.position.LastUID = m.UID
		s.position.LastDate = m.Received.Unix()
	}
	counts := s.box.Counts
	box := newmail.Mailbox{ID: s.box.ID, Name: s.box.Name, UIDValidity: s.box.UIDValidity, SpecialUse: s.box.SpecialUse}
	p.report(newmail.Report{Mail: &newmail.Mail{
		// The date is part of the ID because a restored mailbox may give the UID to another message.
		ID:      newmail.ID(fmt.Sprint(s.box.ID, s.box.UIDValidity, m.Received.Unix()), m.UID),
		Time:    now,
		Origin:  p.origin(box),
		Message: describe(m, arrived),
		Flags:   m.Flags,
		Counts:  &counts,
	}})
	return nil
}

func describe(m *upstream.Peeked, arrived bool) newmail.Message {
	out := newmail.Message{
		UID:           uint32(m.UID),
		Arrived:       arrived,
		Missing:       m.Summary == nil,
		Received:      m.Received.UTC(),
		Size:          m.Size,
		Text:          m.Text,
		TextTruncated: m.TextTruncated,
	}
	if m.Summary != nil {
		out.Summary = *m.Summary
	}
	return out
}
