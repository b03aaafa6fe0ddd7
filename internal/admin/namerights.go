package admin

import (
	"context"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// Mail clients give rights to names, which outlive their users. This file keeps such rights from a name's next owner.
// Each change adds a right before it removes one, so that an interruption loses none.

// bindRights moves the rights of a user's names to the account. They then follow its rename, removal and restore.
func (s *Service) bindRights(ctx context.Context, account mailbox.AccountID, names []string) error {
	for _, name := range names {
		if mailbox.IsGroup(name) {
			continue
		}
		grants, err := s.Store.GrantsTo(ctx, name)
		if err != nil {
			return err
		}
		for _, g := range grants {
			if g.Owner != account { // the owner has all rights anyway
				err = s.grant(ctx, g, mailbox.Grantee{User: account})
			}
			if err == nil {
				err = s.revoke(ctx, g)
			}
			if err != nil && mailbox.KindOf(err) != mailbox.NonExistent { // the mailbox may be gone
				return err
			}
		}
	}
	return nil
}

// bindRightsOfLoginName is bindRights before a user gets the name to. It leaves errors about either name to the rename.
func (s *Service) bindRightsOfLoginName(ctx context.Context, name, to string) error {
	u, err := s.userByName(ctx, name)
	if kind := mailbox.KindOf(err); kind == mailbox.NonExistent || kind == mailbox.Cannot {
		return nil
	}
	if err != nil {
		return err
	}
	if other, err := s.user(ctx, to); err == nil && other.Account != u.Account {
		return nil
	}
	return s.bindRights(ctx, u.Account, []string{u.Name})
}

// grant gives the rights of g to another grantee too.
func (s *Service) grant(ctx context.Context, g mailbox.Grant, to mailbox.Grantee) error {
	return s.Store.ChangeRights(ctx, mailbox.RightsChange{Mailbox: g.Mailbox, Owner: g.Owner, To: to, Add: g.Rights})
}

func (s *Service) revoke(ctx context.Context, g mailbox.Grant) error {
	return s.Store.ChangeRights(ctx, mailbox.RightsChange{Mailbox: g.Mailbox, Owner: g.Owner, To: g.To, Remove: g.Rights})
}

// copyDomainRights gives the new domain the rights of the old one, and each new name those of the name that it replaces.
func (s *Service) copyDomainRights(ctx context.Context, domain string, to Renaming, planned []auth.Renamed) error {
	oldDomain, newDomain, err := s.domains(domain, to.To)
	if err != nil {
		return err
	}
	newName := map[string]string{oldDomain: newDomain}
	for _, r := range planned {
		if !to.Keep && !mailbox.IsGroup(r.From) {
			newName[r.From] = r.To
		}
	}
	acl, err := s.Store.ACL(ctx)
	if err != nil {
		return err
	}
	for _, g := range acl.Grants {
		name, found := newName[g.To.Group]
		if !found {
			continue
		}
		if err := s.grant(ctx, g, mailbox.Grantee{Group: name}); err != nil {
			return err
		}
	}
	return nil
}

// revokeCopiedRights removes the originals of the rights that copyDomainRights has copied, and returns their number.
// A name that is still in use keeps its rights.
func (s *Service) revokeCopiedRights(ctx context.Context, from, to string) (revoked int, _ error) {
	oldDomain, newDomain, err := s.domains(from, to)
	if err != nil {
		return 0, err
	}
	acl, err := s.Store.ACL(ctx)
	if err != nil {
		return 0, err
	}
	type key struct {
		mailbox mailbox.ID
		grantee string
	}
	rights := map[key]mailbox.Rights{}
	for _, g := range acl.Grants {
		rights[key{g.Mailbox, g.To.Group}] = g.Rights
	}
	for _, g := range acl.Grants {
		local, inDomain := strings.CutSuffix(g.To.Group, oldDomain)
		isCopied := g.Rights&^rights[key{g.Mailbox, local + newDomain}] == 0
		if !inDomain || !isCopied {
			continue
		}
		if local != "" {
			_, err = s.directory().User(ctx, g.To.Group)
			if err == nil {
				continue
			}
			if mailbox.KindOf(err) != mailbox.NonExistent {
				return revoked, err
			}
		}
		if err := s.revoke(ctx, g); err != nil {
			return revoked, err
		}
		revoked++
	}
	return revoked, nil
}

// domains normalises two domains such as @example.org.
func (s *Service) domains(first, second string) (string, string, error) {
	first, err := s.group(first)
	if err != nil {
		return "", "", err
	}
	second, err = s.group(second)
	return first, second, err
}
