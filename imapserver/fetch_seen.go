package imapserver

import (
	"slices"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
)

// A FETCH without PEEK sets \Seen before it sends a message, because the response has the new flags
// (RFC 9051 §6.4.5). Programs that collect UNSEEN mail lose a message that is marked but never sent.
// So messages are marked in small batches, and the flag is removed from those that were not sent.

// seenBatch limits the unsent messages that stay marked if the node or its store fails in a FETCH.
const seenBatch = 16

// batchSize returns the number of messages for one call of fetch.
func (f *fetcher) batchSize() uint32 {
	if f.marksSeen() {
		return seenBatch
	}
	return pageSize
}

// marksSeen reports whether the FETCH must set \Seen, because it reads a section without PEEK.
func (f *fetcher) marksSeen() bool {
	reads := slices.ContainsFunc(f.items.Sections, func(s wire.FetchSection) bool { return !s.Peek })
	return reads && !f.session.readOnly && f.rights().Has(mailbox.RightSeen)
}

// markSeen sets \Seen on the messages whose content is about to be fetched without PEEK. It returns
// the ModSeq of this change and the messages that it changed. Errors are only logged: a full disk
// must not prevent reading.
func (f *fetcher) markSeen(uids imap.UIDSet) (seenModSeq mailbox.ModSeq, seen imap.UIDSet) {
	if !f.marksSeen() {
		return 0, nil
	}
	done, err := f.srv.opts.Store.UpdateFlags(f.ctx(), f.session.box, uids, f.seenUpdate(imap.StoreFlagsAdd))
	if err != nil {
		f.logFailure(zerolog.WarnLevel, "FETCH", err, "cannot set \\Seen on fetched messages")
		return 0, nil
	}
	if done.Change == nil {
		return 0, nil
	}
	if err := f.session.view.ReachChange(f.ctx(), done.Change); err != nil {
		return 0, nil // reported later
	}
	f.session.suppressEcho(done.Change, uids) // the FETCH responses contain the flags
	// The Change of a backend may include those of other clients.
	return done.Change.ModSeq, uidset.Intersect(changedBy(done.Change), uids)
}

// seenUpdate returns the update that adds or removes the user's \Seen.
func (f *fetcher) seenUpdate(op imap.StoreFlagsOp) mailstore.FlagUpdate {
	return mailstore.FlagUpdate{Op: op, Flags: mailbox.Flags{System: mailbox.Seen}, Guest: f.visitor(f.guest())}
}

// finishMessage follows the complete response for a message. nowSeen is as in begin.
func (f *fetcher) finishMessage(uid imap.UID, nowSeen bool) error {
	if err := f.flushFull(); err != nil {
		return err
	}
	if nowSeen {
		f.sent.AddNum(uid)
	}
	return nil
}

// unmarkUnsent ends a batch. It undoes markSeen for the messages in seen that were not sent.
func (f *fetcher) unmarkUnsent(seen imap.UIDSet) {
	unsent := uidset.Subtract(seen, f.sent)
	f.sent = nil
	if len(unsent) == 0 {
		return
	}
	done, err := f.srv.opts.Store.UpdateFlags(f.ctx(), f.session.box, unsent, f.seenUpdate(imap.StoreFlagsDel))
	if err != nil {
		f.logFailure(zerolog.WarnLevel, "FETCH", err, "cannot remove \\Seen from messages that were not sent")
		return
	}
	if done.Change != nil {
		f.reachWritten(done.Change)
	}
}
