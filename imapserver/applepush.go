package imapserver

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// ApplePush keeps the devices on which Apple Mail is woken when mailboxes change.
type ApplePush interface {
	// Seal returns a number that stands for the password of a successful login, or 0 if this login
	// cannot register a device. It does not wait.
	Seal(l *auth.Login, shown auth.Credentials) uint64
	// Register adds or renews a device, and returns the topic on which it must listen. The mailboxes
	// exist, and belong to the user; those of a relayed client are not checked.
	Register(ctx context.Context, user string, seal uint64, a imapwire.ApplePush, spelling imapwire.Spelling) (topic string, err error)
	// Refused is called after a login with a wrong password.
	Refused(ctx context.Context, shown auth.Credentials)
}

const applePushService = "XAPPLEPUSHSERVICE" // the capability and the command

// applePush is XAPPLEPUSHSERVICE. The answers are those of Cyrus.
func (c *conn) applePush() error {
	switch {
	case c.pushSeal != 0:
	case c.account.onBackend():
		return c.passOn(applePushService) // the server may have a certificate of its own
	default:
		return bad("unknown command")
	}
	a, err := c.readApplePush()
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
	spelling := imapwire.Spelling{Separator: c.dec.Delimiter, UTF7: !c.dec.UTF8, Written: map[string]string{}}
	var found []string // decoded, but not in the store's spelling
	for _, written := range names {
		name, valid := imapwire.DecodeMailbox(written, c.dec.UTF8)
		if !valid {
			continue
		}
		name = imapwire.ExchangeSeparator(name, c.dec.Delimiter)
		stored, err := c.storedName(name)
		switch kind := mailbox.KindOf(err); {
		case err == nil && !slices.Contains(a.Mailboxes, stored):
			found = append(found, name)
			a.Mailboxes = append(a.Mailboxes, stored)
			spelling.Written[stored] = written
		case err != nil && kind != mailbox.NonExistent && kind != mailbox.NoPerm && kind != mailbox.Cannot:
			return err
		}
	}
	topic, err := c.srv.opts.ApplePush.Register(c.ctx(), c.user.Name, c.pushSeal, a, spelling)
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

// readApplePush reads the arguments, but does not decode the names of mailboxes. A push has hashes of
// names, so the device recognizes only its own spelling.
func (c *conn) readApplePush() (imapwire.ApplePush, error) {
	defer c.configure()
	c.dec.UTF8 = true
	c.dec.Delimiter = 0
	return c.dec.ApplePush()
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
