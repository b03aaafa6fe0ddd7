package imapimport

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// overwrite gives all messages their remote flags, if Options.Overwrite is set.
func (imp *folderImport) overwrite(ctx context.Context) error {
	if !imp.Options.Overwrite || imp.Options.DryRun || len(imp.record.messages) == 0 {
		return nil
	}
	info, _ := imp.boxOf(imp.record)
	if imp.skipped && imp.record.compared != 0 && imp.record.compared == info.ModSeq {
		return nil
	}
	need, known, err := imp.changedFlags(ctx)
	if err == nil && !known {
		need, err = imp.differentFlags(ctx)
	}
	if err != nil {
		return err
	}
	if err := imp.apply(ctx, need); err != nil {
		return err
	}
	sameUIDs := imp.inOrder() || imp.Options.Exact && info.UIDValidity == imp.record.validity
	if !sameUIDs || imp.incomplete {
		return imp.State.saveCompared(imp.record, 0)
	}
	return imp.State.saveCompared(imp.record, info.ModSeq)
}

// differentFlags compares the flags of all local messages with the remote ones.
func (imp *folderImport) differentFlags(ctx context.Context) (deltas, error) {
	there := make(map[imap.UID]mailbox.Flags, len(imp.record.messages))
	for _, p := range imp.record.messages {
		there[p.here] = p.flags
	}
	need := deltas{}
	for row, err := range imp.Store.Rows(ctx, imp.record.box, 1) {
		if err != nil {
			return nil, err
		}
		if flags, ok := there[row.UID]; ok {
			need.need(row.UID, deltaOf(row.Flags, flags))
		}
	}
	return need, nil
}

// changedFlags is differentFlags for the local messages that have changed since the last comparison.
// It reports whether these are known.
func (imp *folderImport) changedFlags(ctx context.Context) (need deltas, known bool, err error) {
	if imp.record.compared == 0 {
		return nil, false, nil
	}
	change, err := imp.Store.ChangesSince(ctx, imp.record.box, imp.record.compared)
	if change == nil {
		return nil, false, err
	}
	need = deltas{}
	for _, changed := range change.Flags {
		if !changed.User.IsZero() {
			continue
		}
		uids, _ := changed.UIDs.Nums() // always possible: the set has no "*"
		for _, uid := range uids {
			if p, found := imp.record.find(uid); found && p.here == uid {
				need.need(uid, deltaOf(changed.Flags, p.flags))
			}
		}
	}
	return need, true, nil
}
