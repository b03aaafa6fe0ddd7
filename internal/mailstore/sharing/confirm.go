package sharing

import (
	"context"
	"maps"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// The Table lags behind the store. The methods in this file compare a small part of it with the store.
// Unlike Update, they change nothing and wake nobody if that part is right.

// Pending returns the number of changes of which the Watcher has heard, and whether the Table may still
// lack one of them.
func (w *Watcher) Pending() (heard uint64, isPending bool) {
	heard = w.heard.Load()
	return heard, w.applied.Load() < heard
}

// ConfirmRights makes the Table at least as new as the store for the rights of one user on some
// mailboxes, which are mapped to their owners.
func (w *Watcher) ConfirmRights(ctx context.Context, u User, owners map[mailbox.ID]mailbox.AccountID) error {
	acl, err := w.source.RightsOf(ctx, u.Account, slices.Collect(maps.Keys(owners)))
	if err != nil {
		return err
	}
	table, err := w.settledTable(ctx)
	if err != nil {
		return err
	}
	var groups []string
	for _, m := range acl.Members {
		groups = append(groups, m.Group)
	}
	if !sameElements(groups, table.groups.get(u.Account)) {
		if err := w.Update(ctx, u.Account); err != nil {
			return err
		}
	}
	stored := byMailbox(acl.Grants)
	outdated := make(map[mailbox.ID]mailbox.AccountID)
	for box, owner := range owners {
		if granted(u, groups, stored[box]) != granted(u, groups, table.Grants(box)) {
			outdated[box] = owner
		}
	}
	return w.UpdateMailboxes(ctx, outdated)
}

// ConfirmGrants makes the Table at least as new as the store for the rights of all users on a mailbox.
func (w *Watcher) ConfirmGrants(ctx context.Context, owner mailbox.AccountID, box mailbox.ID) error {
	grants, err := w.source.GrantsOn(ctx, box)
	if err != nil {
		return err
	}
	table, err := w.settledTable(ctx)
	if err != nil || sameElements(byMailbox(grants)[box], table.Grants(box)) {
		return err
	}
	return w.updateMailbox(ctx, owner, box)
}

// settledTable returns the Table after the read in progress, whose result may be older than the caller's.
func (w *Watcher) settledTable(ctx context.Context) (*Table, error) {
	if err := w.beginRead(ctx); err != nil {
		return nil, err
	}
	defer w.endRead()
	return w.Table(), nil
}

// sameElements compares two lists without duplicates, in any order.
func sameElements[T comparable](a, b []T) bool {
	if len(a) != len(b) {
		return false
	}
	inA := make(map[T]bool, len(a))
	for _, element := range a {
		inA[element] = true
	}
	return !slices.ContainsFunc(b, func(element T) bool { return !inA[element] })
}
