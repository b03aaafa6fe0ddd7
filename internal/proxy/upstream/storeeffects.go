package upstream

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

// publishEffects publishes the effects that the responses to a batch show completely.
func (s *Store) publishEffects(f *flagBatch) {
	known := f.stateBefore
	for _, w := range f.divideRows() {
		w.stateBefore = known
		w.rowsIncomplete = f.rowsIncomplete || w.err != nil
		upTo := f.modSeqAfter
		if !f.renumbered {
			upTo = w.lastModSeq()
		}
		effect, complete := w.effect(f.box, upTo)
		// A mirror takes the effect only from its watcher's connection. The answers on two connections have no
		// order, so older flags could replace newer ones.
		if effect != nil && (w.native || f.backlog.isPending()) {
			w.change = s.publishEffect(f.box, effect)
			known.modseq = effect.ModSeq
		}
		w.isPublished = w.change != nil || complete && effect == nil || len(w.uids) == 0
	}
}

// divideRows gives each writer the rows of its messages. It returns the writers in the order of their changes,
// with a further one for each change that another client has made meanwhile.
func (f *flagBatch) divideRows() []*flagWriter {
	native := f.box.serverNumbersChanges()
	writers := slices.Clone(f.writers)
	owners := map[mailbox.ModSeq]*flagWriter{}
	foreign := map[mailbox.ModSeq]*flagWriter{}
	for _, r := range f.rows {
		if !native {
			r.ModSeq = 0 // only the order of the rows counts
		}
		w := f.writerOf(r.UID)
		switch {
		case r.UID == 0 || !r.HasFlags || native && r.ModSeq == 0:
			f.rowsIncomplete = true
			continue
		case native && r.ModSeq <= f.stateBefore.modseq: // has not changed
			continue
		case w == nil:
			f.rowsIncomplete = f.rowsIncomplete || native && f.renumbered // the same change may have added or removed messages
			if foreign[r.ModSeq] == nil {
				foreign[r.ModSeq] = &flagWriter{native: native}
				writers = append(writers, foreign[r.ModSeq])
			}
			w = foreign[r.ModSeq]
			w.uids.AddNum(r.UID)
		}
		w.rows = append(w.rows, r)
		if owner := owners[r.ModSeq]; native && owner != nil && owner != w {
			f.rowsIncomplete = true // neither has the whole change
		}
		owners[r.ModSeq] = w
	}
	slices.SortStableFunc(writers, func(x, y *flagWriter) int { return cmp.Compare(x.lastModSeq(), y.lastModSeq()) })
	return writers
}

// writerOf returns nil if no request concerns the message.
func (f *flagBatch) writerOf(uid imap.UID) *flagWriter {
	for _, w := range f.writers {
		if w.uids.Contains(uid) {
			return w
		}
	}
	return nil
}

// lastModSeq returns the highest mod-sequence among the rows, or 0.
func (w *flagWriter) lastModSeq() (last mailbox.ModSeq) {
	for _, r := range w.rows {
		last = max(last, r.ModSeq)
	}
	return last
}

// findOtherEffects asks once for all effects that publishEffects has not found. The first request that needs
// the resulting Change gets it. With a mirror, later ones get its progress, since others may have undone them.
func (s *Store) findOtherEffects(ctx context.Context, f *flagBatch) {
	b := f.box
	var waiting []*flagWriter
	var written imap.UIDSet
	hasFailed := false
	for _, w := range f.writers {
		switch {
		case w.isPublished, w.err != nil && !w.done && !outcomeUnknown(w.err):
		case w.err == nil && b.mirrorShows(w.uids, w.update):
			w.change = b.mirrorProgress() // the watcher may not have published these flags yet
			s.resyncSoonAfter(f.backlog, b, w.uids)
		default:
			waiting = append(waiting, w)
			written = append(written, w.uids...)
			hasFailed = hasFailed || w.err != nil
		}
	}
	if len(waiting) == 0 {
		return
	}

	var change *mailbox.Change
	if !hasFailed && b.serverNumbersChanges() && f.highLatency && !f.backlog.isPending() {
		s.resyncSoon(b, written)
		change = b.unknownChanges(nil)
	} else {
		s.tellOthers(b, written)
		change = b.resyncFor(ctx, resyncRequest{written: written, inBacklog: !hasFailed && f.backlog.isPending()})
	}
	for _, w := range waiting {
		w.change = change
		switch {
		case w.err != nil:
		case change == nil || w.native:
			return
		default:
			change = b.progressChange(progress{change.Line, change.ModSeq})
		}
	}
}

// effect returns the effect of the commands, or nil if no flag has changed. The result complete is
// false if the answers do not show the whole effect, or may also show changes by others.
//
// If the server numbers the changes, all changed messages must have the mod-sequence that follows
// the known one. Then the command is the only change since. Cyrus gives each message its own, so the
// rows may also have each mod-sequence up to reported.
func (w *flagWriter) effect(b *box, reported mailbox.ModSeq) (effect *mailbox.Change, complete bool) {
	modseq := w.stateBefore.modseq + 1
	if areAllChanges(w.rows, Known{ModSeq: w.stateBefore.modseq, UIDNext: w.stateBefore.uidNext}, reported) {
		modseq = reported
	}
	latest := map[imap.UID]mailbox.Flags{}
	for _, r := range w.rows {
		switch {
		case r.UID == 0 || !r.HasFlags:
			return nil, false
		case !w.native:
		case r.ModSeq != 0 && r.ModSeq <= w.stateBefore.modseq: // has not changed
			continue
		case r.ModSeq == 0 || r.ModSeq > modseq || r.UID >= w.stateBefore.uidNext || !w.uids.Contains(r.UID):
			return nil, false
		}
		latest[r.UID] = r.Flags
	}
	switch {
	case w.rowsIncomplete || !w.native && len(latest) == 0: // a server without QRESYNC may say nothing
		return nil, false
	case len(latest) == 0:
		return nil, true
	}
	g := mirror.NewGrouping(math.MaxUint32)
	for _, uid := range slices.Sorted(maps.Keys(latest)) {
		g.Add(uid, latest[uid])
	}
	return &mailbox.Change{
		Mailbox: b.ID,
		Account: b.Account,
		Line:    b.Line,
		Prev:    w.stateBefore.modseq,
		ModSeq:  modseq,
		Merged:  modseq > w.stateBefore.modseq+1,
		Flags:   g.Flags,
		Counts:  mailbox.Counts{Messages: w.stateBefore.messages, UIDNext: w.stateBefore.uidNext},
	}, true
}
