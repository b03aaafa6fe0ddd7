package imapserver

import (
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// answerOffer accepts or declines all mailboxes that another user shares with this one. A user
// accepts them by subscribing to any name below the owner's, and declines them by unsubscribing
// from the owner's name or deleting it. The result tells whether the name has this meaning.
func (ac access) answerOffer(name string, accept bool) (bool, error) {
	t := ac.shared()
	if t == nil || !strings.HasPrefix(name, sharing.Others) && !strings.HasPrefix(name, sharing.Shared) {
		return false, nil
	}
	for _, o := range t.Offers(ac.sharer()) {
		prefix := sharing.Prefix(ac.sharer(), o.Owner)
		switch below, ok := strings.CutPrefix(name+mailbox.Delimiter, prefix); {
		case !ok, !accept && (below != "" || prefix == sharing.Shared):
			continue
		case accept && o.Shown, !accept && o.Declined:
			return true, nil
		}
		return true, ac.storeRights(sharing.Answer(ac.sharer(), o.Owner, accept))
	}
	return false, nil
}

// claimRights gives the user the rights that others gave to the login name before the account
// existed.
func (ac access) claimRights() {
	t := ac.shared()
	if t == nil {
		return
	}
	var changes []mailbox.RightsChange
	for _, g := range t.Reserved(ac.user.Name) {
		byAccount := mailbox.Grantee{User: ac.user.Account}
		changes = append(changes,
			mailbox.RightsChange{Mailbox: g.Mailbox, Owner: g.Owner, To: byAccount, Add: g.Rights},
			mailbox.RightsChange{Mailbox: g.Mailbox, Owner: g.Owner, To: g.To, Remove: ^mailbox.Rights(0)})
	}
	if len(changes) == 0 {
		return
	}
	if err := ac.storeRights(changes...); err != nil {
		ac.client.logFailure(zerolog.WarnLevel, "LOGIN", err, "the user does not have the rights yet that others gave to this name")
	}
}
