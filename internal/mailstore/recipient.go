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
	// Filter combines the account's FilterAnnotation and SettingsAnnotation. It is zero if there is neither.
	Filter FilterDigest
}

// A FilterDigest identifies the Sieve scripts that filter the mail of an account. It is zero if no
// script is active.
type FilterDigest [sha256.Size]byte

// FilterAnnotation is the name of the annotation that has an account's FilterDigest. Stores read it
// without the other annotations.
const FilterAnnotation = mailbox.SievePrefix + "digest"

// SettingsAnnotation is like FilterAnnotation, for the vacation reply and the forwarding. It is apart, because
// 0.19.0 rewrites and removes FilterAnnotation without knowing them.
const SettingsAnnotation = mailbox.SievePrefix + "settings-digest"

// With combines two digests. Zero changes nothing.
func (d FilterDigest) With(other FilterDigest) FilterDigest {
	for i := range d {
		d[i] ^= other[i]
	}
	return d
}
