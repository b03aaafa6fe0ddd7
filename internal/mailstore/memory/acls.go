package memory

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// acls are the rights of users on mailboxes of other users. The rights of removed users stay, in
// case the users are restored.
type acls struct {
	grants []mailbox.Grant // without OwnerName and ToName
	groups []mailbox.Member
}

// forget removes all rights on a mailbox.
func (a *acls) forget(box mailbox.ID) {
	kept := a.grants[:0:0]
	for _, g := range a.grants {
		if g.Mailbox != box {
			kept = append(kept, g)
		}
	}
	a.grants = kept
}

// ACL implements mailstore.ACLs.
func (s *Store) ACL(ctx context.Context) (acl mailbox.ACL, err error) {
	err = s.read(ctx, "ACL", func(w *World) error {
		for _, g := range w.acls.grants {
			g.ToName = g.To.Group
			if owner := w.accounts[g.Owner]; owner != nil {
				g.OwnerName = owner.user.Name
			}
			if to := w.accounts[g.To.User]; to != nil {
				g.ToName = to.user.Name
			}
			acl.Grants = append(acl.Grants, g)
		}
		for _, m := range w.acls.groups {
			if a := w.accounts[m.User]; a != nil {
				m.Name = a.user.Name
				acl.Members = append(acl.Members, m)
			}
		}
		return nil
	})
	return acl, err
}

// ACLOf implements mailstore.ACLs.
func (s *Store) ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error) {
	acl, err := s.ACL(ctx)
	acl.Grants = slices.DeleteFunc(acl.Grants, func(g mailbox.Grant) bool { return !slices.Contains(accounts, g.Owner) })
	acl.Members = slices.DeleteFunc(acl.Members, func(m mailbox.Member) bool { return !slices.Contains(accounts, m.User) })
	return acl, err
}

// ACLFor implements mailstore.ACLs.
func (s *Store) ACLFor(ctx context.Context, user mailbox.AccountID) (mailbox.ACL, error) {
	acl, err := s.ACL(ctx)
	acl.Grants = slices.DeleteFunc(acl.Grants, func(g mailbox.Grant) bool { return g.To.Group == "" && g.To.User != user })
	acl.Members = slices.DeleteFunc(acl.Members, func(m mailbox.Member) bool { return m.User != user })
	return acl, err
}

// GrantsOn implements mailstore.ACLs.
func (s *Store) GrantsOn(ctx context.Context, box mailbox.ID) ([]mailbox.Grant, error) {
	acl, err := s.ACL(ctx)
	return slices.DeleteFunc(acl.Grants, func(g mailbox.Grant) bool { return g.Mailbox != box }), err
}

// GrantsTo implements mailstore.ACLs.
func (s *Store) GrantsTo(ctx context.Context, group string) ([]mailbox.Grant, error) {
	acl, err := s.ACL(ctx)
	return slices.DeleteFunc(acl.Grants, func(g mailbox.Grant) bool { return g.To != mailbox.Grantee{Group: group} }), err
}

// RightsOf implements mailstore.ACLs.
func (s *Store) RightsOf(ctx context.Context, user mailbox.AccountID, boxes []mailbox.ID) (mailbox.ACL, error) {
	acl, err := s.ACL(ctx)
	acl.Grants = slices.DeleteFunc(acl.Grants, func(g mailbox.Grant) bool {
		isForOtherUser := g.To.Group == "" && g.To.User != user
		return isForOtherUser || !slices.Contains(boxes, g.Mailbox)
	})
	acl.Members = slices.DeleteFunc(acl.Members, func(m mailbox.Member) bool { return m.User != user })
	return acl, err
}

// ChangeRights implements mailstore.ACLs.
func (s *Store) ChangeRights(ctx context.Context, c mailbox.RightsChange) error {
	return s.write(ctx, "ChangeRights", func(t *tx) error {
		var now mailbox.Rights
		kept := t.w.acls.grants[:0:0]
		for _, g := range t.w.acls.grants {
			if g.Mailbox == c.Mailbox && g.To == c.To {
				now = g.Rights
			} else {
				kept = append(kept, g)
			}
		}
		now = now&^c.Remove | c.Add
		if now != 0 {
			kept = append(kept, mailbox.Grant{Mailbox: c.Mailbox, Owner: c.Owner, To: c.To, Rights: now})
		}
		t.w.acls.grants = kept
		t.emit(mailbox.Event{Kind: mailbox.EventACLChanged, Account: c.Owner, Mailbox: c.Mailbox, User: c.To.User})
		return nil
	})
}

// ChangeMembers implements mailstore.ACLs.
func (s *Store) ChangeMembers(ctx context.Context, group string, add, remove []mailbox.AccountID) error {
	return s.write(ctx, "ChangeMembers", func(t *tx) error {
		changed := slices.Concat(add, remove)
		kept := t.w.acls.groups[:0:0]
		for _, m := range t.w.acls.groups {
			if m.Group != group || !slices.Contains(changed, m.User) {
				kept = append(kept, m)
			}
		}
		for i, id := range add {
			if !slices.Contains(remove, id) && !slices.Contains(add[:i], id) {
				kept = append(kept, mailbox.Member{Group: group, User: id})
			}
		}
		t.w.acls.groups = kept
		for _, id := range changed {
			t.emit(mailbox.Event{Kind: mailbox.EventACLChanged, Account: id, User: id})
		}
		return nil
	})
}
