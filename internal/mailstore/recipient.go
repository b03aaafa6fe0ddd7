package mailstore

import (
	"github.com/starling-mail/starling/mailbox"
)

// A Recipient is the user to which a mail is delivered.
type Recipient struct {
	User  mailbox.User // has at least Name, Account, Password and Disabled
	Inbox mailbox.ID   // zero: not known
	Room  bool         // the account has room for a small message; false: not known
}
