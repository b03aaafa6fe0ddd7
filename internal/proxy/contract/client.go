package contract

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
)

// A Client is a mailbox.CredentialHolder that was offered capabilities. Package imapserver implements it for
// the store, which asks it when a backend has changed.
type Client interface {
	// Offers returns the capabilities that a login gets if its account lacks some abilities, and its
	// backend has these capabilities. It may leave out those that depend on neither. Any goroutine may call
	// it, and it takes no lock.
	Offers(lacks mailstore.Ability, backend imap.CapSet) []imap.Cap
}
