package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A restore finds the destination for the mail of a deleted mailbox by its name. The mailbox that has this
// name now may be shared with users who could never read that mail.

// errNameShared is the cause of a refusal by refuseNewReaders.
var errNameShared = errors.New("choose the destination with --mailbox and --to")

// refuseNewReaders returns an error if a mailbox has readers besides those in the list earlier. The store
// does not keep the rights on a deleted mailbox, but a backup does.
func refuseNewReaders(ctx context.Context, store mailstore.ACLs, to *destination, earlier []mailbox.Grant) error {
	grants, err := store.GrantsOn(ctx, to.id)
	if err != nil {
		return err
	}
	for _, g := range grants {
		couldRead := func(old mailbox.Grant) bool { return old.To == g.To && letsRead(old) }
		if letsRead(g) && !slices.ContainsFunc(earlier, couldRead) {
			text := fmt.Sprintf("another mailbox has the name %q now, and is shared", to.name)
			return &mailbox.Error{Kind: mailbox.Cannot, Op: "restore mail", Text: text, Err: errNameShared}
		}
	}
	return nil
}

// letsRead reports whether the grantee may read the mailbox, or can take this right.
func letsRead(g mailbox.Grant) bool {
	return g.Rights&(mailbox.RightRead|mailbox.RightAdminister) != 0
}
