package imapserver

import (
	"context"
	"io"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A copyMode says what happens to the originals of copied messages.
type copyMode uint8

const (
	copying copyMode = iota // they stay
	moving                  // they are expunged
)

func (c *conn) copy() error { return c.copyMessages(copying) }
func (c *conn) move() error { return c.copyMessages(moving) }

// copyMessages is COPY and MOVE (RFC 9051 §6.4.7, §6.4.8). It copies or moves all messages, or none
// of them.
func (c *conn) copyMessages(mode copyMode) error {
	args, err := c.dec.Copy(c.byUID)
	if err != nil {
		return err
	}
	if err := c.mayTransfer(mode); err != nil {
		return err
	}
	to, release, err := c.destination(args.Mailbox)
	if err != nil {
		return err
	}
	defer release()
	which, err := c.resolve(args.Set)
	if err != nil {
		return err
	}
	if err := which.expunged(); err != nil {
		return err
	}
	done, err := c.transfer(&to, c.spans(which.named, which.UIDs), mode)
	if err == nil && mode == copying && !c.byUID {
		// COPY may report EXPUNGE, but programs that file mail by number go on to delete the same
		// number. After a refusal the client needs the EXPUNGE to try again (RFC 2180 §4.4.1).
		c.byNumber = true
	}
	return c.respondToTransfer(&to, mode, done, err)
}

// mayTransfer returns an error if the originals would have to go, but must stay.
func (c *conn) mayTransfer(mode copyMode) error {
	if mode == copying {
		return nil
	}
	return c.mayWrite()
}

// respondToTransfer continues COPY or MOVE with the results of transfer.
func (c *conn) respondToTransfer(to *mailstore.Info, mode copyMode, done mailstore.Copied, err error) error {
	copyUID := c.access().mayKnowUIDs(to) && len(done.Dest) > 0
	if err != nil {
		if mode == moving && copyUID { // some messages were moved; their EXPUNGEs follow (RFC 9051 §6.4.8)
			c.enc.CopyUID("", done.UIDValidity, done.Source, done.Dest, "moved")
		}
		return err
	}
	if len(done.Source) == 0 && done.Expunge == nil { // a backend may keep its COPYUID to itself
		return nil
	}
	if to.ID == c.session.box {
		c.reachAdded(done.Change, done.Dest)
	}
	if mode == copying {
		if copyUID {
			c.reply = func(tag string) { c.enc.CopyUID(tag, done.UIDValidity, done.Source, done.Dest, "copied") }
		}
		return nil
	}
	// The order is COPYUID, EXPUNGEs, tagged OK (RFC 9051 §6.4.8).
	if copyUID {
		c.enc.CopyUID("", done.UIDValidity, done.Source, done.Dest, "moved")
	}
	if done.Expunge == nil {
		return nil // the EXPUNGEs follow later
	}
	c.reachWritten(done.Expunge)
	c.replyModSeq("moved")
	return nil
}

// transfer copies or moves messages from the selected mailbox to another one. The store does it in
// one transaction, but only within an account, and with the flags that the owner sees.
func (c *conn) transfer(to *mailstore.Info, uids imap.UIDSet, mode copyMode) (mailstore.Copied, error) {
	privateSeen := c.session.view.HasPrivateSeen() || c.access().hasPrivateSeen(to)
	keepsFlags := c.access().rightsOn(to).Has(mailbox.RightSeen | mailbox.RightWrite | mailbox.RightDelete)
	ctx, from := c.ctx(), c.session.box
	switch {
	case c.srv.opts.Sharing != nil && (to.Account != c.session.account || privateSeen || !keepsFlags):
		done, err := c.copyAcross(ctx, to, uids)
		if err == nil && mode == moving {
			// The copies are durable. If the server stops now, the messages are in both mailboxes.
			done.Expunge, err = c.expungeOriginals(ctx, from, done.Source)
		}
		return done, err
	case mode == moving:
		return c.srv.opts.Store.Move(ctx, from, to.ID, uids)
	}
	return c.srv.opts.Store.Copy(ctx, from, to.ID, uids)
}

// copyAcross copies messages from the selected mailbox to any other one, all or none. Flags that
// the user's rights there do not allow are not copied (RFC 4314 §4).
func (c *conn) copyAcross(ctx context.Context, to *mailstore.Info, uids imap.UIDSet) (mailstore.Copied, error) {
	var done mailstore.Copied
	from := c.session.box
	st := c.srv.settings.Load()
	tooMany := no(imap.ResponseCodeLimit, "too many messages at once: use several commands")
	if uidset.Count(uids) > uint32(st.AppendMessages) {
		return done, tooMany
	}
	var list []mailstore.Incoming
	held := int64(0)
	defer func() { c.srv.appending.Add(-held) }()
	page := mailstore.Page{Guest: c.visitor(c.guest())}
	for err := range mailstore.Pages(ctx, c.reader(), from, uids, mailstore.FieldFlags|mailstore.FieldReceived, pageSize, &page) {
		if err != nil {
			return done, err
		}
		for i := range page.Rows {
			r := &page.Rows[i]
			draft, err := c.receiveCopy(ctx, from, r.UID)
			if mailbox.KindOf(err) == mailbox.Expunged {
				continue
			}
			if err != nil {
				return done, err
			}
			defer draft.Discard()
			memory := draft.Memory()
			held += memory
			inUse := c.srv.appending.Add(memory)
			if inUse > st.AppendMemory && len(list) > 0 {
				return done, tooMany
			}
			list = append(list, mailstore.Incoming{Draft: draft, Flags: r.Flags, Received: r.Received})
			uidset.Add(&done.Source, r.UID)
		}
	}
	if len(list) == 0 {
		return done, nil
	}
	if err := c.confirmCommand(); err != nil { // reading the messages may have taken long
		return mailstore.Copied{}, err
	}
	c.limitFlags(to, list)
	seen := c.withoutSeen(to, list)
	added, err := c.srv.opts.Store.Append(ctx, to.ID, list)
	if err != nil {
		return mailstore.Copied{}, err
	}
	c.markAdded(to, added.New(), seen)
	done.UIDValidity, done.Dest, done.Change = added.UIDValidity, added.New(), added.Change
	return done, nil
}

// receiveCopy reads a message so that it can be appended to another mailbox.
func (c *conn) receiveCopy(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Draft, error) {
	body, err := c.reader().Body(ctx, box, uid)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return c.srv.opts.Store.Receive(ctx, io.NewSectionReader(body, 0, body.Size()), body.Size())
}

// expungeOriginals expunges messages and returns the last Change.
func (c *conn) expungeOriginals(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (last *mailbox.Change, err error) {
	markDeleted := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Deleted}}
	for chunk := range uidset.Chunks(uids, mailstore.ChunkSize) {
		if err := c.recheckCommand(); err != nil {
			return last, err
		}
		if _, err := c.srv.opts.Store.UpdateFlags(ctx, box, chunk, markDeleted); err != nil {
			return last, err
		}
		change, err := c.srv.opts.Store.Expunge(c.asActor(ctx), box, chunk)
		if err != nil {
			return last, err
		}
		if change != nil {
			last = change
		}
	}
	return last, nil
}
