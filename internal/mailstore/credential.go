package mailstore

import "github.com/starling-mail/starling/mailbox"

// CredentialScoped is implemented by a Remote whose answers depend on the rights of a credential.
type CredentialScoped interface {
	// For returns the Remote for the clients that have logged in with this credential.
	For(mailbox.Credential) Remote
}
