package imapserver

import (
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
)

// expunge is EXPUNGE (RFC 9051 §6.4.3).
func (c *conn) expunge() error {
	if err := c.dec.End(); err != nil {
		return err
	}
	return c.expungeUIDs(allUIDs)
}

// uidExpunge is UID EXPUNGE (RFC 9051 §6.4.9).
func (c *conn) uidExpunge() error {
	set, err := c.dec.UIDExpunge()
	if err != nil {
		return err
	}
	which, err := c.resolve(set)
	if err != nil {
		return err
	}
	return c.expungeUIDs(which.UIDs)
}

// expungeUIDs removes the messages among uids that have \Deleted, and puts HIGHESTMODSEQ into the
// tagged response.
func (c *conn) expungeUIDs(uids imap.UIDSet) error {
	if err := c.mayWrite(); err != nil {
		return err
	}
	expunged, err := c.expungeDeleted(uids)
	if expunged {
		c.replyModSeq("expunged")
	}
	return err
}

// expungeDeleted removes the messages among uids that have \Deleted and are known to the client, in
// chunks. It reports whether any was removed.
func (c *conn) expungeDeleted(uids imap.UIDSet) (expunged bool, err error) {
	view := c.session.view
	if c.backend.Late {
		// The client may just have stored \Deleted and got OK, although the view does not show the
		// flag yet. So the store decides which messages have the flag (RFC 9051 §6.4.3: "all
		// messages that have the \Deleted flag set").
		if _, last := view.Told(); last > 0 {
			return c.expungeChunk(uidset.Intersect(uids, imap.UIDSet{{Start: 1, Stop: last}}))
		}
		return false, nil
	}
	if !c.backend.DeletedUncounted && !view.HasDeleted() {
		return false, nil
	}
	s := c.newSearch()
	s.deadline, s.closing = time.Time{}, c.srv.commands // unlike a search, the command is not given up
	found, err := c.find(s, wire.SearchAnd{wire.SearchSet{Set: uids}, wire.SearchFlag(imap.FlagDeleted)})
	if err != nil {
		return false, err
	}
	deleted := uidset.Of(found.uids...)
	gone, all := uint32(0), uidset.Count(deleted)
	for chunk := range uidset.Chunks(deleted, mailstore.ChunkSize) {
		some, err := c.expungeChunk(chunk)
		expunged = expunged || some
		if err != nil {
			return expunged, err
		}
		gone += uidset.Count(chunk)
		_ = c.writeProgress(gone, all) // continue even if the client has disconnected
	}
	return expunged, nil
}

// asActor returns a context for deletions by this client. Stores record the user, address and program
// with deleted mail.
func (c *conn) asActor(ctx context.Context) context.Context {
	who := c.user.Name
	if agent := c.agentName(); agent != "" {
		who = agent + " for " + who
	}
	if c.remote.IsValid() {
		who += " from " + c.remote.String()
	}
	if program := textOf(&c.client); program != "" {
		who += " (" + program + ")"
	}
	return mailstore.WithActor(ctx, who)
}

// expungeChunk lets the store remove the messages among uids that have \Deleted. It reports whether
// the store has removed any.
func (c *conn) expungeChunk(uids imap.UIDSet) (expunged bool, err error) {
	change, err := c.srv.opts.Store.Expunge(c.asActor(c.srv.commands), c.session.box, uids)
	if err != nil || change == nil {
		return false, err
	}
	return true, c.session.view.ReachChange(c.srv.commands, change)
}
