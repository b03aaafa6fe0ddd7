package migration

import (
	"context"
	"errors"
	"fmt"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/transfer/remote"
)

// importToStore makes the account in the own store equal to the source. It uses the State of
// "imapd import", so that this command can fetch late mail after the switch.
func (r *run) importToStore(ctx context.Context) (err error) {
	source, err := r.source.inventory(ctx)
	if err != nil {
		return fmt.Errorf("the account at the source cannot be read: %w", err)
	}
	store := r.target.store
	if err := trim(ctx, store, source.boxes); err != nil {
		return err
	}
	state, err := remote.OpenState(r.Imports, store.Account(), r.plan.Source.LoginName, !r.plan.Claimed)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	r.plan.Claimed = true // further copies continue this State

	a := *r.source.remote
	a.Store = store
	a.State = state
	a.Options = remote.Options{Exact: true, Overwrite: true}
	_, err = a.Sync(ctx) // the comparison names the mail that it has left out
	return err
}

// trim removes the mailboxes and messages that the source does not have, and copies its subscriptions.
func trim(ctx context.Context, store localStore, source []remote.Mailbox) error {
	originals := map[string]*remote.Mailbox{}
	for i := range source {
		originals[source[i].LocalName] = &source[i]
	}
	infos, err := store.List(ctx)
	if err != nil {
		return err
	}
	subscribed := map[string]bool{}
	for _, info := range infos {
		original := originals[info.Name]
		subscribed[info.Name] = info.Subscribed
		if info.Subscribed && (original == nil || !original.Subscribed) {
			if err := store.Unsubscribe(ctx, info.Name); err != nil {
				return err
			}
		}
		if err := trimMailbox(ctx, store, info, original); err != nil {
			return fmt.Errorf("%s: %w", info.Name, err)
		}
	}
	for name, original := range originals {
		if original.Subscribed && !subscribed[name] {
			if err := store.Subscribe(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// trimMailbox removes the messages that original does not have. original may be nil.
func trimMailbox(ctx context.Context, store localStore, info mailstore.Info, original *remote.Mailbox) error {
	if info.ID.IsZero() { // only a subscription
		return nil
	}
	isCopy := original != nil && original.UIDValidity == info.UIDValidity
	if !isCopy && info.Name != mailbox.Inbox {
		return store.Delete(ctx, info.Name)
	}
	if !isCopy && info.Counts.UIDNext > 1 {
		return errors.New("it has had mail under another UIDVALIDITY: remove the user from the own store, and add the user again")
	}
	if !isCopy {
		return nil
	}
	kept := make(map[imap.UID]bool, len(original.Messages))
	for _, m := range original.Messages {
		kept[m.UID] = true
	}
	var gone imap.UIDSet
	for row, err := range store.Rows(ctx, info.ID, 1) {
		if err != nil {
			return err
		}
		if !kept[row.UID] {
			gone.AddNum(row.UID)
		}
	}
	for some := range uidset.Chunks(gone, mailstore.ChunkSize) {
		if err := store.Remove(ctx, info.ID, some); err != nil {
			return err
		}
	}
	return nil
}
