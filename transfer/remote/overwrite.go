package remote

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A changeReader is a Store that tells the changes of a mailbox, as those of package admin do.
type changeReader interface {
	// ChangesSince returns the changes after a mod-sequence, or nil if they are not known.
	ChangesSince(ctx context.Context, box mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, error)
}

// overwrite gives all messages their remote flags, if Options.Overwrite is set.
func (v *folderImport) overwrite(ctx context.Context) error {
	if !v.Options.Overwrite || v.Options.DryRun || len(v.record.messages) == 0 {
		return nil
	}
	info, _ := v.boxOf(v.record)
	if v.untouched && v.record.compared != 0 && v.record.compared == info.ModSeq {
		return nil
	}
	need, known, err := v.changedFlags(ctx)
	if err == nil && !known {
		need, err = v.differentFlags(ctx)
	}
	if err != nil {
		return err
	}
	if err := v.apply(ctx, need); err != nil {
		return err
	}
	sameUIDs := v.inOrder() || v.Options.Exact && info.UIDValidity == v.record.validity
	if !sameUIDs || v.missing {
		return v.State.saveCompared(v.record, 0)
	}
	return v.State.saveCompared(v.record, info.ModSeq)
}

// differentFlags compares the flags of all local messages with the remote ones.
func (v *folderImport) differentFlags(ctx context.Context) (deltas, error) {
	there := make(map[imap.UID]mailbox.Flags, len(v.record.messages))
	for _, p := range v.record.messages {
		there[p.here] = p.flags
	}
	need := deltas{}
	for row, err := range v.Store.Rows(ctx, v.record.box, 1) {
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
func (v *folderImport) changedFlags(ctx context.Context) (need deltas, known bool, err error) {
	reader, ok := v.Store.(changeReader)
	if !ok || v.record.compared == 0 {
		return nil, false, nil
	}
	change, err := reader.ChangesSince(ctx, v.record.box, v.record.compared)
	if mailbox.KindOf(err) == mailbox.Cannot { // a running server of an earlier version
		return nil, false, nil
	}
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
			if p, found := v.record.find(uid); found && p.here == uid {
				need.need(uid, deltaOf(changed.Flags, p.flags))
			}
		}
	}
	return need, true, nil
}
