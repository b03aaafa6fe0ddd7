package grant

import (
	"cmp"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// HasScope reports whether the tokens of a backend can be valid for a protocol: "IMAP", "POP" or
// "SMTP".
func HasScope(u *config.Upstream, protocol string) bool {
	return oauthprovider.Settings{Name: u.OAuth.Provider, Scopes: u.OAuth.Scopes}.Allows(protocol)
}

// SMTPName returns the name with which the token of owner logs in by SMTP for a mailbox. Unlike for
// IMAP and POP3, Exchange Online accepts only the name with which the owner signs in.
func SMTPName(u *config.Upstream, mailbox, owner, token string) string {
	if u.OAuth.Provider != config.ProviderMicrosoft || u.OAuth.Application {
		return mailbox
	}
	return cmp.Or(oauthprovider.SignInName(token), owner)
}
