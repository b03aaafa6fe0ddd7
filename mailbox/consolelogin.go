package mailbox

import "time"

// A ConsoleLogin is a browser in which a user has logged in to the console.
type ConsoleLogin struct {
	Key   string    `json:"key"` // identifies the login, and does not reveal the secret in the browser's cookie
	Began time.Time `json:"began"`
	Used  time.Time `json:"used"`
	// EncryptedHash is User.Password as Key was derived from it, encrypted with the secret in the cookie.
	// It lets the login outlast a new hash of the same password. It may be empty.
	EncryptedHash string `json:"encrypted_hash,omitempty"`
	// Source is set if a login source has verified the password. Its Password is derived from the
	// secret in the cookie too, so that the store reveals nothing about the password.
	Source SourceLogin `json:"source,omitzero"`
}

// A SourceLogin tells how a login source has verified a password, so that the source can be asked
// later whether the login is still valid.
type SourceLogin struct {
	Source string `json:"source"` // the name of the source
	User   string `json:"user"`   // the name that it was asked for; the account may have another one
	// Password is a digest of the password or hash in the source, or empty if the source shows neither.
	Password string `json:"password,omitempty"`
}
