package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// VacantRights are rights on a mailbox for a name that no user has. The next user with this name or
// alias gets them.
type VacantRights struct {
	Owner string `json:"owner"`
	MailboxRights
}

// ListVacantRights returns all VacantRights, sorted by name, owner and mailbox.
type ListVacantRights struct{}

func (ListVacantRights) do(ctx context.Context, s *Service) ([]VacantRights, error) {
	acl, err := s.Store.ACLFor(ctx, mailbox.AccountID{})
	if err != nil {
		return nil, err
	}
	vacant := make(map[mailbox.AccountID][]mailbox.Grant) // by owner
	for _, g := range acl.Grants {
		toName := g.To.Group != "" && !mailbox.IsGroup(g.To.Group)
		if !toName || g.OwnerName == "" || g.Rights&mailbox.AllRights == 0 {
			continue
		}
		_, err := s.directory().User(ctx, g.To.Group)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			vacant[g.Owner] = append(vacant[g.Owner], g)
		} else if err != nil {
			return nil, err
		}
	}
	list := []VacantRights{} // [] in JSON
	for owner, grants := range vacant {
		boxes, err := s.Store.List(ctx, owner)
		if err != nil {
			return nil, err
		}
		names := make(map[mailbox.ID]string, len(boxes))
		for _, b := range boxes {
			names[b.ID] = b.Name
		}
		for _, g := range grants {
			if name, exists := names[g.Mailbox]; exists {
				list = append(list, VacantRights{g.OwnerName, MailboxRights{name, g.To.Group, g.Rights.String()}})
			}
		}
	}
	slices.SortFunc(list, func(a, b VacantRights) int {
		return cmp.Or(cmp.Compare(a.Who, b.Who), cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Mailbox, b.Mailbox))
	})
	return list, nil
}

// revokeVacantRights takes away the rights that were given to a name, unless a user has the name.
func (s *Service) revokeVacantRights(ctx context.Context, name string) error {
	if mailbox.IsGroup(name) {
		return nil
	}
	grants, err := s.Store.GrantsTo(ctx, name) // first, so that it has no rights of a user who gets the name meanwhile
	if err != nil {
		return err
	}
	for _, g := range grants {
		_, err := s.directory().User(ctx, name)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			err = s.revoke(ctx, g)
		}
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent { // the mailbox may be gone
			return err
		}
	}
	return nil
}
