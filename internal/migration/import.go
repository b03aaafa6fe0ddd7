package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// importToStore makes the account in the built-in store equal to the source. It uses the State of
// "imapd import", so that this command can fetch late mail after the switch.
func (r *run) importToStore(ctx context.Context, source, target inventory) (err error) {
	store := r.target.store
	if err := trim(ctx, store, source.boxes, target.boxes); err != nil {
		return err
	}
	state, err := imapimport.OpenState(r.Imports, store.Account(), r.plan.Source.LoginName, !r.imported)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	r.imported = true

	a := *r.source.remote
	a.Store = store
	a.State = state
	a.Options.Exact = true
	a.Options.Overwrite = true
	a.Options.Omit = source.views
	a.Appending = func(b imapimport.Mailbox) error { return r.seen.add(b) } // it may be newer than the inventory
	_, err = a.Sync(ctx)
	if mailbox.KindOf(err) == mailbox.OverQuota { // the source is only read
		return fmt.Errorf(`the account does not fit into its quota in the built-in store (see "imapd quota set"): %w`, err)
	}
	return err
}

// keepsInboxPrefix reports whether the built-in store has copies whose names begin with the prefix "INBOX." of
// the source, as those by 0.7.0 do. The source's names still have the prefix.
func keepsInboxPrefix(source, target inventory) bool {
	for _, original := range source.boxes {
		isCopy := func(b imapimport.Mailbox) bool {
			return b.Name == original.LocalName && b.UIDValidity == original.UIDValidity
		}
		hasPrefix := original.LocalName != original.Path && strings.HasPrefix(original.LocalName, mailbox.Inbox+mailbox.Delimiter)
		if hasPrefix && slices.ContainsFunc(target.boxes, isCopy) {
			return true
		}
	}
	return false
}

// trim removes the mailboxes and messages of target that source does not have, and copies the subscriptions.
// Mail that has reached the store since target was read stays.
func trim(ctx context.Context, store imapimport.Store, source, target []imapimport.Mailbox) error {
	originals := byLocalName(source)
	copies := byLocalName(target)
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
		if err := trimMailbox(ctx, store, info, original, copies[info.Name]); err != nil {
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

func byLocalName(boxes []imapimport.Mailbox) map[string]*imapimport.Mailbox {
	named := make(map[string]*imapimport.Mailbox, len(boxes))
	for i := range boxes {
		named[boxes[i].LocalName] = &boxes[i]
	}
	return named
}

var (
	errTargetChanged = errors.New("it has changed at the target during the copy")
	errUsedInbox     = errors.New("the INBOX in the built-in store cannot take the source's UIDs, because it has had mail, or the store " +
		"was restored since the user was added: remove the user from the built-in store, and add the user again")
)

// trimMailbox removes the messages of checked that original does not have. Both may be nil.
func trimMailbox(ctx context.Context, store imapimport.Store, info mailstore.Info, original, checked *imapimport.Mailbox) error {
	if info.ID.IsZero() { // only a subscription
		return nil
	}
	if checked == nil || checked.UIDValidity != info.UIDValidity || checked.UIDNext != info.Counts.UIDNext {
		return errTargetChanged
	}
	isCopy := original != nil && original.UIDValidity == info.UIDValidity
	if !isCopy && info.Name != mailbox.Inbox {
		return store.Delete(ctx, info.Name)
	}
	if !isCopy && info.Counts.UIDNext > 1 {
		return errUsedInbox
	}
	if !isCopy {
		return nil
	}
	kept := make(map[imap.UID]bool, len(original.Messages))
	for _, m := range original.Messages {
		kept[m.UID] = true
	}
	var gone imap.UIDSet
	for _, m := range checked.Messages {
		if !kept[m.UID] {
			gone.AddNum(m.UID)
		}
	}
	for some := range uidset.Chunks(gone, mailstore.ChunkSize) {
		if err := store.Remove(ctx, info.ID, some); err != nil {
			return err
		}
	}
	return nil
}
