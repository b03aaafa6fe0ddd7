package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// missingIn returns the kept messages that a destination lacks. Of several with one EMAILID it returns
// the last, which has the latest flags. It does not create the destination.
func (k keptMail) missingIn(ctx context.Context, to *destination, kept mailbox.ID, uids imap.UIDSet) (imap.UIDSet, error) {
	byEmailID := make(map[[16]byte]imap.UID)
	for row, err := range rowsOf(ctx, k, kept, uids, mailstore.FieldIDs) {
		if err != nil {
			return nil, err
		}
		byEmailID[row.EmailID] = row.UID
	}
	if len(byEmailID) == 0 {
		return nil, nil
	}

	box, err := k.Lookup(ctx, to.account, to.name)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
	case err != nil:
		return nil, err
	default:
		for row, err := range rowsOf(ctx, k.Store, box.ID, uidsFrom(1), mailstore.FieldIDs|mailstore.FieldFlags) {
			if err != nil {
				return nil, err
			}
			if row.Flags.System&mailbox.Deleted == 0 {
				delete(byEmailID, row.EmailID)
			}
		}
	}

	var missing imap.UIDSet
	for _, uid := range slices.Sorted(maps.Values(byEmailID)) {
		uidset.Add(&missing, uid)
	}
	return missing, nil
}
