package admin

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// An emailID is the same for identical messages (RFC 8474).
type emailID = [16]byte

// missingIn returns the kept messages that a destination lacks. Of several with one EMAILID it returns
// the last, which has the latest flags. It does not create the destination.
func (k keptMail) missingIn(ctx context.Context, to *destination, kept mailbox.ID, uids imap.UIDSet) (map[emailID]imap.UID, error) {
	byEmailID := make(map[emailID]imap.UID)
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
	return byEmailID, nil
}
