package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// restoreGap is added to UIDNEXT of the mailboxes of a user who is restored from a backup. Mail
// programs may know higher UIDs, of messages that arrived after the backup.
const restoreGap = 1_000_000

// successor returns the user who owns the mail of the user old of a backup now. The name alone does
// not tell: it may have been given to somebody else.
func (r *restorer) successor(ctx context.Context, old mailbox.User) (mailbox.User, error) {
	const op = "restore mail"
	named, err := r.to.User(ctx, old.Name)
	found := err == nil
	if !found && mailbox.KindOf(err) != mailbox.NonExistent {
		return mailbox.User{}, err
	}
	if found && named.Account == old.Account {
		return named, nil
	}
	renamed, err := r.to.UserByAccount(ctx, old.Account)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return renamed, err
	}
	if !found {
		const text = `the user was removed, or is only in this copy: use "imapd user restore --from"`
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: text}
	}
	if named.Name != old.Name {
		return mailbox.User{}, auth.AliasError(old.Name, named.Name)
	}
	samePassword := old.HasPassword() && named.Hash() == old.Hash() // hashes are salted, so it was copied
	if r.work.ByName || samePassword || isRestoredFrom(ctx, r.to, named, r.from, old) {
		return named, nil
	}
	text := "the name " + old.Name + " belongs to another account than in the backup; " +
		`if this is the same person, add --by-name; otherwise use "imapd user restore --from" with --as`
	return mailbox.User{}, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: text}
}

// isRestoredFrom reports whether RestoreUserFrom has made the user u of the user old. Only then does
// INBOX have the same UIDVALIDITY, and a gap in its UIDs.
func isRestoredFrom(ctx context.Context, store mailstore.Store, u mailbox.User, backup mailstore.Store, old mailbox.User) bool {
	inbox, err := store.Lookup(ctx, u.Account, mailbox.Inbox)
	if err != nil {
		return false
	}
	oldInbox, err := backup.Lookup(ctx, old.Account, mailbox.Inbox)
	return err == nil && inbox.UIDValidity == oldInbox.UIDValidity &&
		inbox.Counts.UIDNext/restoreGap > oldInbox.Counts.UIDNext/restoreGap
}
