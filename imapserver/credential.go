package imapserver

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// Revoked implements mailbox.CredentialHolder.
func (c *conn) Revoked(why *mailbox.Error) {
	bye := &byeError{code: imap.ResponseCodeUnavailable, text: why.Text}
	if why.Kind == mailbox.NoPerm {
		bye.code = imap.ResponseCodeExpired
	}
	c.leave(bye)
}

// checkCredential returns the BYE for a client whose credential is no longer valid. Commands such as
// LOGOUT, which show no mail, need no check.
func (c *conn) checkCredential(spec *command) error {
	if c.credential == nil || spec.in == anyState && c.session == nil {
		return nil
	}
	c.credential.Check(c.srv.commands)
	if why := c.leaving.Load(); why != nil {
		return why
	}
	return nil
}
