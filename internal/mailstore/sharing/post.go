package sharing

import "github.com/starling-mail/starling/mailbox"

// IsKeeper reports whether the user's account has the mailboxes under Shared. A user with the name
// "shared" and a password is a person, whose mailboxes are ordinary ones.
func IsKeeper(u mailbox.User) bool {
	return u.Name == Keeper(u.Name) && !u.HasPassword()
}

// AnyoneMayPost reports whether the group anyone has the right p on a mailbox (RFC 4314 §2.1).
func (t *Table) AnyoneMayPost(owner mailbox.AccountID, box mailbox.ID) bool {
	return t.Rights(User{}, owner, box).Has(mailbox.RightPost)
}
