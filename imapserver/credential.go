package imapserver

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// ctx returns the context for the client's commands. It names the client's credential, so that a
// backend runs them with the rights of this login.
func (c *conn) ctx() context.Context {
	return c.trace.Current().Context(mailbox.WithCredential(c.srv.commands, c.credential))
}

// cacheOwner returns the part of cache keys that keeps the content that one credential has read from
// the clients of another. It is 0 for local users.
func (c *conn) cacheOwner() uint64 {
	if keyed, ok := c.credential.(interface{ Key() uint64 }); ok {
		return keyed.Key()
	}
	return c.account.mailboxes.owner()
}

// Revoked implements mailbox.CredentialHolder.
func (c *conn) Revoked(why *mailbox.Error) {
	bye := &byeError{code: imap.ResponseCodeUnavailable, text: why.Text, fault: true}
	if why.Kind == mailbox.NoPerm {
		bye.code = imap.ResponseCodeExpired
	}
	if why.Code != "" {
		bye.code = imap.ResponseCode(why.Code)
	}
	c.leave(bye)
}

// checkCredential returns the BYE for a client whose credential is no longer valid. Commands such as
// LOGOUT, which show no mail, need no check.
func (c *conn) checkCredential(spec *command) error {
	if c.credential == nil || spec.in == anyState && c.session == nil {
		return nil
	}
	c.credential.Check(c.ctx())
	if why := c.leaving.Load(); why != nil {
		return why
	}
	return nil
}
