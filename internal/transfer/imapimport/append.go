package imapimport

import (
	"context"
	"iter"
	"slices"

	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// flush appends spooled messages to the mailbox, except those that are already there. It records all
// of them in the State. They are in ascending order of UID.
func (imp *folderImport) flush(ctx context.Context, s *batch, spooled []spooledMessage) error {
	var old []pair
	need := deltas{}
	fresh := make([]spooledMessage, 0, len(spooled))
	for _, l := range spooled {
		m, ok := imp.candidates.take(l.print)
		if !ok {
			fresh = append(fresh, l)
			continue
		}
		old = append(old, pair{there: l.uid, here: m.here, flags: l.flags, print: l.print})
		need.need(m.here, m.change(l.flags))
		imp.progress(l.size)
	}
	if err := imp.apply(ctx, need); err != nil {
		return err
	}
	imp.count.Known += len(old)
	if err := imp.State.saveMessages(imp.record, old); err != nil {
		return err
	}
	if err := imp.append(ctx, s, fresh); err != nil {
		return err
	}
	return imp.State.save(ctx)
}

// append appends messages in one transaction. If the store refuses them, the reason may be a single
// message. So append then tries each half separately.
func (imp *folderImport) append(ctx context.Context, s *batch, spooled []spooledMessage) error {
	if i := slices.IndexFunc(spooled, func(l spooledMessage) bool { return imp.gap.hides(l.uid) }); i >= 0 {
		spooled = spooled[:i]
	}
	if len(spooled) == 0 {
		return nil
	}
	if err := imp.announce(spooled); err != nil {
		return err
	}
	uids, err := imp.Store.Append(ctx, imp.record.box, imp.messages(s, spooled))
	if isRefusal(err) {
		again, listErr := imp.outrun(ctx)
		if listErr != nil {
			return listErr
		}
		if again {
			return imp.append(ctx, s, spooled)
		}
		if len(spooled) == 1 {
			return imp.appendWithoutKeywords(ctx, s, spooled[0], err)
		}
		half := len(spooled) / 2
		if err := imp.append(ctx, s, spooled[:half]); err != nil {
			return err
		}
		return imp.append(ctx, s, spooled[half:])
	}
	if err != nil {
		return err
	}
	pairs := make([]pair, len(spooled))
	for i, l := range spooled {
		pairs[i] = pair{there: l.uid, flags: l.flags, print: l.print}
		if i < len(uids) {
			pairs[i].here = uids[i]
			imp.localUIDNext = uids[i] + 1
		}
		imp.progress(l.size)
	}
	imp.count.Imported += len(spooled)
	return imp.State.saveMessages(imp.record, pairs)
}

// announce calls Account.Appending.
func (imp *folderImport) announce(spooled []spooledMessage) error {
	if imp.Appending == nil {
		return nil
	}
	b := Mailbox{Name: imp.folder.name, UIDValidity: imp.selected.UIDValidity}
	for _, l := range spooled {
		b.Messages = append(b.Messages, Message{UID: l.uid, Size: l.size, Received: l.received})
	}
	return imp.Appending(b)
}

// isRefusal reports whether the store would refuse the same messages or flags again.
func isRefusal(err error) bool {
	switch mailbox.KindOf(err) {
	case mailbox.TooBig, mailbox.Limit, mailbox.Cannot, mailbox.Corrupt:
		return true
	}
	return false
}

// outrun reports whether the append failed because other mail has arrived in the local mailbox and
// has taken the requested UIDs.
func (imp *folderImport) outrun(ctx context.Context) (bool, error) {
	if !imp.keepUIDs || imp.Options.Exact { // another UID is of no use then
		return false, nil
	}
	boxes, err := imp.Store.List(ctx)
	if err != nil {
		return false, err
	}
	for _, info := range boxes {
		if info.ID == imp.record.box && info.Counts.UIDNext > imp.localUIDNext {
			imp.localUIDNext = info.Counts.UIDNext
			return true, nil
		}
	}
	return false, nil
}

// appendWithoutKeywords appends a refused message again. The store may have refused it because its
// keywords are too long or too many.
func (imp *folderImport) appendWithoutKeywords(ctx context.Context, s *batch, l spooledMessage, refused error) error {
	if l.flags.Keywords == "" {
		imp.skip(l.uid, atTarget, "refused by the store, see the warnings", refused)
		return nil
	}
	there := l.flags
	l.flags.Keywords = ""
	if err := imp.append(ctx, s, []spooledMessage{l}); err != nil {
		return err
	}
	p, came := imp.record.find(l.uid)
	if !came {
		return nil
	}
	imp.warnIncomplete("message with UID %d was imported without its keywords %.200s: %v", l.uid, there.Keywords, refused)
	// Record the remote flags, so that the next run does not try again.
	return imp.State.saveMessages(imp.record, []pair{p.withFlags(there)})
}

func (imp *folderImport) progress(size int64) {
	if imp.Watch.Progress != nil {
		imp.Watch.Progress(imp.count.Folder, size)
	}
}

// messages returns the spooled messages for an append. A message keeps its remote UID if the
// mailbox has the remote UIDVALIDITY and the UID is still free.
func (imp *folderImport) messages(s *batch, spooled []spooledMessage) iter.Seq2[transfer.Message, error] {
	return func(yield func(transfer.Message, error) bool) {
		next := imp.localUIDNext
		for _, l := range spooled {
			m := transfer.Message{Flags: l.flags, Received: l.received, Body: s.text(l)}
			if imp.keepUIDs && l.uid >= next {
				m.UID, next = l.uid, l.uid
			}
			next++
			if !yield(m, nil) {
				return
			}
		}
	}
}
