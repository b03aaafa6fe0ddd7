package imapserver

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// A FETCH without PEEK sets \Seen before it sends a message, because the response has the new flags
// (RFC 9051 §6.4.5). Programs that collect UNSEEN mail lose a message that is marked but never sent.
// So messages are marked in small batches, and the flag is removed from those that were not sent.
// At a backend each batch would cost two commands, so messages are marked afterwards: see lateSeen.

const (
	// seenBatch and seenBytes limit the unsent messages that stay marked if the node fails in a FETCH,
	// or the store stays away for longer than unmarkWait.
	seenBatch = 16
	seenBytes = 256 << 10
	// unmarkWait is the time for which a store that has failed in a FETCH may take to come back.
	unmarkWait = 30 * time.Second
	// unmarkPause is the time between the attempts.
	unmarkPause = 500 * time.Millisecond
	// unmarkGrace is the time for a last attempt, after a shutdown has cut off the command.
	unmarkGrace = 2 * time.Second
)

// inBatches calls fetch for at most pageSize messages at a time.
func (f *fetcher) inBatches(uids imap.UIDSet, fetch func(imap.UIDSet) error) error {
	marksSeen := f.marksSeen()
	size := uint32(1) // the sizes of messages are not known in advance
	for page := range uidset.Chunks(uids, pageSize) {
		for len(page) > 0 {
			if err := f.checkStopped(); err != nil {
				return err
			}
			batch := page
			page = nil
			if marksSeen && uidset.Count(batch) > size {
				batch, page = cutSet(batch, size)
			}
			before := f.written()
			if err := fetch(batch); err != nil {
				return err
			}
			average := max((f.written()-before)/uint64(uidset.Count(batch)), 1)
			size = uint32(min(max(seenBytes/average, 1), seenBatch))
		}
	}
	return nil
}

// cutSet splits a set after its lowest UIDs.
func cutSet(uids imap.UIDSet, count uint32) (first, rest imap.UIDSet) {
	for chunk := range uidset.Chunks(uids, count) {
		first = slices.Clone(chunk)
		break
	}
	return first, uidset.Subtract(uids, first)
}

// marksSeen reports whether the FETCH must set \Seen, because it reads a section without PEEK.
func (f *fetcher) marksSeen() bool {
	reads := slices.ContainsFunc(f.items.Sections, func(s imapwire.FetchSection) bool { return !s.Peek })
	return reads && !f.session.readOnly && f.rights().Has(mailbox.RightSeen)
}

// markSeen sets \Seen on the messages whose content is about to be fetched without PEEK. It returns
// the ModSeq of this change and the messages that it changed. Errors are only logged: a full disk
// must not prevent reading.
func (f *fetcher) markSeen(uids imap.UIDSet) (seenModSeq mailbox.ModSeq, seen imap.UIDSet) {
	if !f.marksSeen() {
		return 0, nil
	}
	// If the store does not say which messages it has marked, a doubtful one had better be unread.
	maybeUnseen := f.session.view.MaybeUnseen(uids)
	update := f.seenUpdate(imap.StoreFlagsAdd)
	update.Implicit = true
	done, err := f.srv.opts.Store.UpdateFlags(f.ctx(), f.session.box, uids, update)
	if mailbox.KindOf(err) == mailbox.Unknown {
		f.unsent = maybeUnseen
	}
	if err != nil {
		f.logFailure(zerolog.WarnLevel, "FETCH", err, "cannot set \\Seen on fetched messages")
		return 0, nil
	}
	if done.Change == nil {
		return 0, nil
	}
	// The Change of a backend may include those of other clients.
	seen = uidset.Intersect(changedBy(done.Change), uids)
	f.unsent = seen
	if done.Change.Truncated {
		f.unsent = maybeUnseen
	}
	if err := f.session.view.ReachChange(f.ctx(), done.Change); err != nil {
		return 0, nil // reported later
	}
	f.session.suppressEcho(done.Change, uids) // the FETCH responses contain the flags
	return done.Change.ModSeq, seen
}

// seenUpdate returns the update that adds or removes the user's \Seen.
func (f *fetcher) seenUpdate(op imap.StoreFlagsOp) mailstore.FlagUpdate {
	return mailstore.FlagUpdate{Op: op, Flags: mailbox.Flags{System: mailbox.Seen}, Guest: f.visitor(f.guest())}
}

// finishMessage follows the complete response for a message.
func (f *fetcher) finishMessage(uid imap.UID) error {
	if err := f.flushFull(); err != nil {
		return err
	}
	if f.unsent.Contains(uid) {
		f.unsent = uidset.Subtract(f.unsent, imap.UIDSetNum(uid))
	}
	return nil
}

// unmarkUnsent ends a batch. It undoes markSeen for the messages that were not sent.
func (f *fetcher) unmarkUnsent() {
	unsent := f.unsent
	f.unsent = nil
	if len(unsent) == 0 {
		return
	}
	if _, err := f.settleSeen(unsent, imap.StoreFlagsDel); err != nil {
		f.logFailure(zerolog.WarnLevel, "FETCH", err, "cannot remove \\Seen from messages that were not sent")
	}
}

// settleSeen adds or removes \Seen at the end of a download, which may have broken. The usual reason
// is a store that has just failed, so settleSeen waits for it. It never adds the flag twice, since another
// device may have removed it in between.
func (f *fetcher) settleSeen(uids imap.UIDSet, op imap.StoreFlagsOp) (*mailbox.Change, error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(f.loginCtx()))
	defer cancel()
	stop := context.AfterFunc(f.ctx(), func() { time.AfterFunc(unmarkGrace, cancel) })
	defer stop()
	began := time.Now()
	for {
		done, err := f.srv.opts.Store.UpdateFlags(ctx, f.session.box, uids, f.seenUpdate(op))
		if err == nil {
			if done.Change != nil {
				f.reachWritten(done.Change)
			}
			return done.Change, nil
		}
		kind := mailbox.KindOf(err)
		notDone := kind == mailbox.Unavailable || kind == mailbox.InUse
		temporary := notDone || kind == mailbox.Unknown && op == imap.StoreFlagsDel
		if !temporary || time.Since(began) >= unmarkWait || pause.Sleep(f.ctx(), unmarkPause) != nil {
			return nil, err
		}
	}
}

// A lateSeen is the state of a FETCH that sets \Seen on messages after it has sent them. Their
// responses have the flag already. A message that had the flag when it was sent is left alone: another
// device may have marked it as unread since.
type lateSeen struct {
	promised []tracker.FlagRow // messages whose responses have gained \Seen, with their old flags
	complete []writtenMessage  // the promised messages whose responses are complete
}

// A writtenMessage has left the node's buffer when the connection has sent end bytes.
type writtenMessage struct {
	uid imap.UID
	end uint64
}

// promiseSeen adds \Seen to the row of the answer's current message, and reports whether the flag is new.
func (f *fetcher) promiseSeen(answer mailstore.Relayed, r *tracker.FlagRow) bool {
	permanent := f.session.permanent
	keepsSeen := permanent == nil || slices.ContainsFunc(permanent, sameFlag(imap.FlagSeen))
	if f.late == nil || !keepsSeen || isSeenAtBackend(answer, r) {
		return false
	}
	f.late.promised = append(f.late.promised, *r)
	r.Flags.System |= mailbox.Seen
	return true
}

// isSeenAtBackend reports whether the answer's current message has \Seen. The tracker's row may be
// outdated, so it counts only if the backend has not sent the flags.
func isSeenAtBackend(answer mailstore.Relayed, r *tracker.FlagRow) bool {
	if flags, sent := answer.Flags(); sent {
		return flags.System&mailbox.Seen != 0
	}
	return r.Flags.System&mailbox.Seen != 0
}

// markSent sets \Seen on the messages that were sent. It returns those for which the promise of the
// flag must be checked.
func (f *fetcher) markSent() (doubtful imap.UIDSet) {
	late := f.late
	if late == nil {
		return nil
	}
	f.late = nil
	slices.SortFunc(late.promised, func(a, b tracker.FlagRow) int { return cmp.Compare(a.UID, b.UID) })
	for _, r := range late.promised {
		doubtful = append(doubtful, imap.UIDRange{Start: r.UID, Stop: r.UID})
	}
	doubtful = uidset.Merge(doubtful)
	var sent []imap.UID
	for _, r := range late.complete {
		if r.end <= f.sent {
			sent = append(sent, r.uid)
		}
	}
	slices.Sort(sent)
	for chunk := range uidset.Chunks(uidset.Of(sent...), remoteChunk) {
		change, err := f.settleSeen(f.spans(f.named, chunk), imap.StoreFlagsAdd)
		if err != nil {
			f.logFailure(zerolog.WarnLevel, "FETCH", err, "cannot set \\Seen on fetched messages")
			break
		}
		if change == nil {
			continue
		}
		// A client with CONDSTORE must still learn the new mod-sequences.
		if !f.sendsModSeq() && f.isOnlyEffect(change, chunk, late.promised, f.seenUpdate(imap.StoreFlagsAdd)) {
			f.session.suppressEcho(change, uidset.Intersect(chunk, doubtful))
		}
		doubtful = uidset.Subtract(doubtful, changedBy(change))
	}
	return doubtful
}

// retractSeen writes the flags of the messages among uids that lack \Seen.
func (f *fetcher) retractSeen(uids imap.UIDSet) error {
	if err := f.readFlags(uids); err != nil {
		return err
	}
	for i := range f.rows {
		if r := &f.rows[i]; r.Flags.System&mailbox.Seen == 0 {
			f.writeFlags(r, f.byUID || f.sendsUID())
		}
	}
	return f.flushFull()
}
