package auth

import (
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A Login is the result of Authenticator.Authenticate. It is a snapshot: package logincheck tells
// whether it is still valid. Its lists and pointers must not be modified.
type Login struct {
	// Name and Account identify the user whose mail the client may use.
	Name    string
	Account mailbox.AccountID
	// Aliases are all aliases of the user. UsedAliases are the ones that the client has sent as its
	// user name or its authorization identity.
	Aliases, UsedAliases []string
	// Admin means that the login has the rights of an administrator. An app password never gives them.
	Admin bool
	// Agent is the administrator who has logged in for the user, or nil. Method, Hash, Source and
	// Expires then describe the administrator's credentials.
	Agent *Agent

	Method Method
	// Hash is the stored hash on which the login depends: that of AppPassword, or else of the user's
	// own password. It is empty if the store has no password of the user.
	Hash        string
	AppPassword *mailbox.AppPassword // only with ByAppPassword
	Source      mailbox.SourceLogin  // only with BySource
	Expires     time.Time            // when the session must end; zero: never

	// OnBackend means that Account is on another server. Credential is set if the login has opened
	// the account there by IMAP.
	OnBackend  bool
	Credential mailbox.Credential
}

// An Agent is an administrator who has logged in for another user.
type Agent struct {
	Name    string
	Account mailbox.AccountID
}

// A Method tells how the credentials of a Login were verified.
type Method uint8

// The values of Method.
const (
	ByPassword    Method = iota // the user's own password in the store
	ByAppPassword               // an app password in the store
	BySource                    // a password that a login source has verified
	ByToken                     // an OAuth 2.0 token of a user in the store
	BySCRAM                     // a proof of the user's own password in the store
	ByCertificate               // a TLS client certificate
	ByBackend                   // a password or token that the user's backend has verified
)

// NewLogin returns the login of a user who acts for nobody else.
func NewLogin(u mailbox.User, method Method) Login {
	return Login{
		Name:    u.Name,
		Account: u.Account,
		Aliases: u.Aliases,
		Admin:   u.Admin,
		Method:  method,
		Hash:    u.Hash(),
	}
}

// NewBackendLogin returns a login that a backend has verified. credential is nil unless the login
// has opened the account by IMAP.
func NewBackendLogin(name string, account mailbox.AccountID, credential mailbox.Credential) Login {
	return Login{Name: name, Account: account, Method: ByBackend, OnBackend: true, Credential: credential}
}

// byAppPassword returns the login of a client that has sent the app password p.
func (l Login) byAppPassword(p mailbox.AppPassword) Login {
	l.Method = ByAppPassword
	l.Hash = p.Hash
	l.AppPassword = &p
	l.Admin = false // a stolen phone must not give access to the mail of others
	return l
}

// Bridged reports whether an app password has opened an account on a backend. That password belongs
// to a stored user of the same name, with another account.
func (l *Login) Bridged() bool { return l.OnBackend && l.Method == ByAppPassword }

// isExternal reports whether the login relies on a source, an OAuth provider or a CA for the user's name.
func (l *Login) isExternal() bool {
	switch l.Method {
	case BySource, ByToken, ByCertificate:
		return true
	case ByAppPassword:
		return l.AppPassword.SourceHash != "" // made in the console, with the password of a source
	}
	return false
}

// AppPasswordName returns the name of AppPassword, or "".
func (l *Login) AppPasswordName() string {
	if l.AppPassword == nil {
		return ""
	}
	return l.AppPassword.Name
}

// hasName reports whether a normalised name is the user's name or one of the aliases.
func (l *Login) hasName(name string) bool {
	return name != "" && (l.Name == name || slices.Contains(l.Aliases, name))
}

// aliasesAmong returns the normalised names that are aliases of the user.
func (l *Login) aliasesAmong(names ...string) (aliases []string) {
	for _, name := range names {
		if slices.Contains(l.Aliases, name) {
			aliases = append(aliases, name)
		}
	}
	return aliases
}
