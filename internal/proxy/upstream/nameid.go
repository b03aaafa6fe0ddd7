package upstream

import "github.com/starling-mail/starling/mailbox"

// NameID returns the ID under which the local store keeps the devices and watch positions of a user
// on a backend. Unlike AccountID it follows from the name alone: it is known before the first
// login, and outlasts a move to another backend.
func NameID(user string) mailbox.AccountID {
	return AccountID("", user)
}
