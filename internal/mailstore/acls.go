package mailstore

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// ACLs are the rights that users give each other on mailboxes (RFC 4314). The store only keeps the
// rights: it does not check them.
type ACLs interface {
	// ACL returns all rights and all members of groups. A removed user who can still be restored
	// keeps their rights, but OwnerName or ToName is empty. ACL.Members has no removed users.
	ACL(ctx context.Context) (mailbox.ACL, error)

	// ACLOf is like ACL, but returns only the rights on the mailboxes of these accounts, and the
	// groups of which they are members. The time does not depend on all other rights.
	ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error)

	// ACLFor returns the part of ACL that may give one user rights: the groups of the user, and the grants
	// to the user's account and to any group or name. For the zero account it has only the latter.
	ACLFor(ctx context.Context, user mailbox.AccountID) (mailbox.ACL, error)

	// GrantsOn returns the part of ACL with the rights on one mailbox.
	GrantsOn(ctx context.Context, box mailbox.ID) ([]mailbox.Grant, error)

	// GrantsTo returns the part of ACL with the rights that were given to a group or a name, and not to an
	// account. The time does not depend on the rights of accounts.
	GrantsTo(ctx context.Context, group string) ([]mailbox.Grant, error)

	// RightsOf returns the part of ACL that may give one user rights on some mailboxes: the groups of
	// the user, and the grants on these mailboxes to the user's account and to any group or name.
	RightsOf(ctx context.Context, user mailbox.AccountID, boxes []mailbox.ID) (mailbox.ACL, error)

	// ChangeRights changes rights and publishes EventACLChanged. It does not check that the mailbox
	// and the grantee exist. The rights end when the mailbox is deleted.
	ChangeRights(ctx context.Context, c mailbox.RightsChange) error

	// ChangeMembers adds and removes members of a group with a name like "$team". For each of these
	// users it publishes EventACLChanged without a mailbox.
	ChangeMembers(ctx context.Context, group string, add, remove []mailbox.AccountID) error
}

// Parent returns the nearest existing mailbox above a name, or an error of kind NonExistent.
func Parent(ctx context.Context, s Mailboxes, account mailbox.AccountID, name string) (info Info, err error) {
	err = &mailbox.Error{Kind: mailbox.NonExistent, Op: "find parent"}
	for _, above := range slices.Backward(mailbox.Parents(name)) {
		info, err = s.Lookup(ctx, account, above)
		if mailbox.KindOf(err) != mailbox.NonExistent {
			break
		}
	}
	return info, err
}

// InheritRights gives all users the same rights on a new mailbox as on its Parent, and makes \Seen
// private if it is private there. The function grants returns the rights on the parent. The result
// tells whether there were any.
func InheritRights(ctx context.Context, s Mail, acls ACLs, created *Info, grants func(parent *Info) ([]mailbox.Grant, error)) (bool, error) {
	parent, err := Parent(ctx, s, created.Account, created.Name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if parent.PrivateSeen {
		if err := s.SetPrivateSeen(ctx, created.ID, true); err != nil {
			return false, err
		}
	}
	list, err := grants(&parent)
	if err != nil {
		return false, err
	}
	for _, g := range list {
		change := mailbox.RightsChange{Mailbox: created.ID, Owner: created.Account, To: g.To, Add: g.Rights}
		if err := acls.ChangeRights(ctx, change); err != nil {
			return true, err
		}
	}
	return len(list) > 0, nil
}
