package imapserver

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
)

// ApplePush keeps the devices on which Apple Mail is woken when mailboxes change.
type ApplePush interface {
	// Seal returns a number that stands for the password of a successful login, or 0 if this login
	// cannot register a device. It does not wait.
	Seal(u *mailbox.User, shown auth.Credentials) uint64
	// Register adds or renews a device, and returns the topic on which it must listen. The mailboxes
	// exist, and belong to the user; those of a relayed client are not checked.
	Register(ctx context.Context, user string, seal uint64, a wire.ApplePush) (topic string, err error)
	// Refused is called after a login with a wrong password.
	Refused(ctx context.Context, shown auth.Credentials)
}

const applePushService = "XAPPLEPUSHSERVICE" // the capability and the command

// applePush is XAPPLEPUSHSERVICE. The answers are those of Cyrus.
func (c *conn) applePush() error {
	switch {
	case c.pushSeal != 0:
	case c.account.passesCommands:
		return c.passOn(applePushService) // the server may have a certificate of its own
	default:
		return bad("unknown command")
	}
	a, err := c.dec.ApplePush()
	if err != nil {
		return err
	}
	names := a.Mailboxes
	implied := a.Version == "1" || names == nil
	if implied {
		names = []string{mailbox.Inbox}
	}
	a.Mailboxes = nil // gets the names of those that exist
	if a.Version != "1" {
		a.Version = "2"
	}
	var found []string // as the client has written them
	for _, name := range names {
		stored, err := c.storedName(name)
		switch kind := mailbox.KindOf(err); {
		case err == nil && !slices.Contains(a.Mailboxes, stored):
			found, a.Mailboxes = append(found, name), append(a.Mailboxes, stored)
		case err != nil && kind != mailbox.NonExistent && kind != mailbox.NoPerm && kind != mailbox.Cannot:
			return err
		}
	}
	topic, err := c.srv.opts.ApplePush.Register(c.ctx(), c.user.Name, c.pushSeal, a)
	if err != nil {
		return err
	}
	for _, name := range found {
		if !implied {
			c.enc.Raw(`* XAPPLEPUSHSERVICE "mailbox" `)
			c.enc.Mailbox(name)
			c.enc.CRLF()
		}
	}
	c.enc.Raw(`* XAPPLEPUSHSERVICE "aps-version" "` + a.Version + `" "aps-topic" `)
	c.enc.String(topic)
	c.enc.CRLF()
	return nil
}

// storedName returns the store's spelling of a mailbox's name, or the error of its Lookup.
func (c *conn) storedName(name string) (string, error) {
	name = mailbox.CanonicalName(name)
	if c.account.namesUnknown {
		return name, mailbox.CheckName(name)
	}
	info, err := c.srv.opts.Store.Lookup(c.ctx(), c.user.Account, name)
	return info.Name, err
}
