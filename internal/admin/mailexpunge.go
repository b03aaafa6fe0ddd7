package admin

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// withdrawn is the keyword of deleted messages that users should not get back.
const withdrawn imap.Flag = "$Withdrawn"

// withdraw deletes messages for MailWork.Withdraw. Deleted messages keep their flags, so a keyword
// marks them. If the mailbox has no room for another keyword, the messages become drafts, because
// stores delete drafts for good.
func withdraw(ctx context.Context, store mailstore.Store, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	return flagAndExpunge(ctx, store, box, uids, func(ctx context.Context) error {
		m := mailIn(store)
		err := m.ChangeFlags(ctx, box, uids, mailbox.NewFlags(imap.FlagDeleted, withdrawn), mailbox.Flags{})
		if kind := mailbox.KindOf(err); kind != mailbox.OverQuota && kind != mailbox.Limit {
			return err
		}
		return m.ChangeFlags(ctx, box, uids, mailbox.Flags{System: mailbox.Deleted | mailbox.Draft}, mailbox.Flags{})
	})
}

func expunge(ctx context.Context, store mailstore.Store, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	return flagAndExpunge(ctx, store, box, uids, func(ctx context.Context) error {
		return mailIn(store).ChangeFlags(ctx, box, uids, mailbox.Flags{System: mailbox.Deleted}, mailbox.Flags{})
	})
}

// flagAndExpunge calls flag, which must set \Deleted, and expunges the messages. Once it has begun, the
// end of ctx does not stop it, because that would leave the flags on live messages.
func flagAndExpunge(
	ctx context.Context, store mailstore.Store, box mailbox.ID, uids imap.UIDSet, flag func(context.Context) error,
) (*mailbox.Change, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	ctx = context.WithoutCancel(ctx)
	if err := flag(ctx); err != nil {
		return nil, err
	}
	return store.Expunge(asActor(ctx, "mail expunge"), box, uids)
}

// halfWithdrawn returns the messages that withdraw has flagged, but not expunged because of a crash.
// With these flags, they may no longer match the keys of the repeated command.
func halfWithdrawn(ctx context.Context, store mailstore.Store, box mailstore.Info) (imap.UIDSet, error) {
	if box.Counts.Deleted == 0 {
		return nil, nil
	}
	var found imap.UIDSet
	all := imap.UIDSet{{Start: 1, Stop: box.Counts.UIDNext - 1}}
	for row, err := range rowsOf(ctx, store, box.ID, all, mailstore.FieldFlags) {
		if err != nil {
			return found, err
		}
		if row.Flags.Has(imap.FlagDeleted) && row.Flags.Has(withdrawn) {
			uidset.Add(&found, row.UID)
		}
	}
	return found, nil
}
