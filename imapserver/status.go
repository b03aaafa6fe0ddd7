package imapserver

import (
	"cmp"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// status is STATUS (RFC 9051 §6.3.11).
func (c *conn) status() error {
	args, ok, err := understood(c, "STATUS", (*imapwire.Decoder).Status, func(s *imapwire.Status) error {
		return c.knowsStatus(&s.Items, s.MailboxID)
	})
	if !ok {
		return err
	}
	info, err := c.lookup(args.Mailbox)
	return c.respondToStatus(&args, info, err)
}

// respondToStatus continues STATUS with the results of the mailbox's lookup.
func (c *conn) respondToStatus(args *imapwire.Status, info mailstore.Info, err error) error {
	if args.Items.HighestModSeq {
		c.useCondStore() // RFC 7162 §3.1.2
	}
	if err != nil {
		return err
	}
	if s := c.session; s != nil && s.box == info.ID {
		// The client must learn of new messages in the selected mailbox before STATUS counts them.
		// Otherwise the client would store the new HIGHESTMODSEQ and never ask for the changes
		// before it. If the store fails here, these changes are reported later.
		_ = s.view.Reach(c.ctx(), info.ModSeq)
	}
	if err := c.countUnseen(&info); err != nil {
		return err
	}
	if name := mailbox.CanonicalName(args.Mailbox); name != info.Name {
		info.Name = name // the client waits for the name that it has written, see mailstore.Traits.Delimiter
	}
	return c.writeStatus(&args.Items, args.MailboxID, &info)
}

// knowsStatus returns an error if Starling cannot answer STATUS with these items. For accounts on a
// backend, the server then answers, for example how many messages are recent or deleted.
func (c *conn) knowsStatus(items *imap.StatusOptions, mailboxID bool) error {
	if c.account.onBackend() && (items.NumRecent || items.NumDeleted || items.DeletedStorage) {
		return errUnknown
	}
	return cmp.Or(
		c.require(mailstore.ObjectIDs, mailboxID),
		c.require(mailstore.ModSeqs, items.HighestModSeq),
		c.require(mailstore.Sizes, items.Size || items.NumDeleted || items.DeletedStorage))
}

// writeStatus writes the STATUS response for one mailbox.
func (c *conn) writeStatus(items *imap.StatusOptions, withMailboxID bool, info *mailstore.Info) error {
	n := &info.Counts
	if info.UIDValidity == 0 {
		return nil // the backend has refused STATUS for a mailbox in a list (RFC 5819 §2)
	}
	if items.Size {
		size, err := c.account.mailboxes.size(c, info)
		if err != nil {
			return err
		}
		n.Size = size
	}
	if n.UIDNext == 0 { // the backend does not tell it
		known := *items
		known.UIDNext = false
		items = &known
	}
	data := imap.StatusData{
		Mailbox: info.Name, NumMessages: &n.Messages, UIDNext: n.UIDNext, UIDValidity: info.UIDValidity,
		NumUnseen: &n.Unseen, NumDeleted: &n.Deleted, Size: &n.Size, DeletedStorage: &n.DeletedSize,
		HighestModSeq: uint64(info.ModSeq),
	}
	if hidesModSeqs(info) {
		data.HighestModSeq = 0 // RFC 7162 §3.1.7
	}
	// Recent messages are those that no session has claimed yet (RFC 3501 §6.3.10).
	if items.NumRecent && !info.PrivateSeen { // see session.noRecent
		data.NumRecent = new(uint32)
		if err := c.eachIn(info, info.RecentFrom, 0, func(*mailstore.Row) { *data.NumRecent++ }); err != nil {
			return err
		}
	}
	if items.AppendLimit {
		data.AppendLimit = new(uint32(min(c.appendLimit(), 1<<32-1)))
	}
	id := ""
	if withMailboxID {
		id = mailboxID(info.ID)
	}
	c.enc.MailboxStatusID(items, &data, id)
	return nil
}

// eachIn calls the function do for each message of a mailbox, beginning with the given UID.
func (c *conn) eachIn(info *mailstore.Info, from imap.UID, fields mailstore.Fields, do func(*mailstore.Row)) error {
	if from >= info.Counts.UIDNext {
		return nil
	}
	c.page.Guest = c.visitor(c.access().foreign(info))
	uids := imap.UIDSet{{Start: from, Stop: info.Counts.UIDNext - 1}}
	for err := range mailstore.Pages(c.ctx(), c.srv.opts.Store, info.ID, uids, fields, pageSize, &c.page) {
		if err != nil {
			return err
		}
		for i := range c.page.Rows {
			do(&c.page.Rows[i])
		}
	}
	return nil
}
