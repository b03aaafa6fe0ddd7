package imapserver

import (
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// A user sees the mailboxes that another one shares only after accepting them. Clients have no command for
// that, so SUBSCRIBE accepts all mailboxes of an owner, and DELETE declines them.

// acceptOffer accepts the mailboxes of an owner, if name is the owner's folder or lies below it.
func (ac access) acceptOffer(name string) error {
	offer, found := ac.findOffer(name, func(folder string) bool {
		return strings.HasPrefix(name+mailbox.Delimiter, folder)
	})
	if !found || offer.Shown {
		return nil
	}
	return ac.storeRights(sharing.Answer(ac.sharer(), offer.Owner, true))
}

// declineOffer declines the mailboxes of an owner, if name is the owner's folder, and reports whether it is.
// The shared mailboxes of the user's domain cannot be declined.
func (ac access) declineOffer(name string) (isFolder bool, err error) {
	offer, found := ac.findOffer(name, func(folder string) bool {
		return folder == name+mailbox.Delimiter && folder != sharing.Shared
	})
	if !found || offer.Declined {
		return found, nil
	}
	return true, ac.storeRights(sharing.Answer(ac.sharer(), offer.Owner, false))
}

// findOffer returns the first offer whose owner's folder matches, unless name is one of the user's own. A
// folder ends with the delimiter.
func (ac access) findOffer(name string, matches func(folder string) bool) (sharing.Offer, bool) {
	table := ac.shared()
	isForeign := strings.HasPrefix(name, sharing.Others) || strings.HasPrefix(name, sharing.Shared)
	if table == nil || !isForeign {
		return sharing.Offer{}, false
	}
	for _, offer := range table.Offers(ac.sharer()) {
		if matches(sharing.Prefix(ac.sharer(), offer.Owner)) {
			return offer, true
		}
	}
	return sharing.Offer{}, false
}

// claimRights gives the user the rights that others gave to the login name before the account
// existed.
func (ac access) claimRights() {
	if ac.shared() == nil {
		return
	}
	changes, err := ac.claims()
	if err == nil && len(changes) > 0 {
		err = ac.storeRights(changes...)
	}
	if err != nil && !isBye(err) {
		ac.client.logFailure(zerolog.WarnLevel, "LOGIN", err, "the user does not have the rights yet that others gave to this name")
	}
}

// claims returns the changes for claimRights.
func (ac access) claims() (changes []mailbox.RightsChange, err error) {
	reserved := ac.shared().Reserved(ac.user.Name)
	if len(reserved) == 0 {
		return nil, nil
	}
	if err := ac.client.confirmLogin(); err != nil { // the name may no longer be this account's
		return nil, err
	}
	byAccount := mailbox.Grantee{User: ac.user.Account}
	for _, r := range reserved {
		if err := ac.confirmGrants(r.Owner, r.Mailbox); err != nil {
			return nil, err
		}
		for _, g := range ac.shared().Grants(r.Mailbox) {
			if g.To == r.To {
				changes = append(changes,
					mailbox.RightsChange{Mailbox: g.Mailbox, Owner: g.Owner, To: byAccount, Add: g.Rights},
					mailbox.RightsChange{Mailbox: g.Mailbox, Owner: g.Owner, To: g.To, Remove: ^mailbox.Rights(0)})
			}
		}
	}
	return changes, nil
}
