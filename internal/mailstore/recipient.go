package mailstore

import (
	"crypto/sha256"

	"github.com/starling-mail/starling/mailbox"
)

// A Recipient is the user to which a mail is delivered.
type Recipient struct {
	User  mailbox.User // has at least Name, Account, Password and Disabled
	Inbox mailbox.ID   // zero: not known
	Room  bool         // the account has room for a small message; false: not known
	// Filter is the value of the account's FilterAnnotation, or zero if there is none.
	Filter FilterDigest
}

// A FilterDigest identifies the Sieve scripts that filter the mail of an account. It is zero if no
// script is active.
type FilterDigest [sha256.Size]byte

// FilterAnnotation is the name of the annotation that has an account's FilterDigest. Stores read it
// without the other annotations.
const FilterAnnotation = mailbox.SievePrefix + "digest"
