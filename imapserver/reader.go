package imapserver

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/guarded"
)

// reader returns the reader of the selected mailbox.
func (c *conn) reader() guarded.Reader {
	return guarded.Reader{Store: c.srv.opts.Store, Guard: (*selectedGuard)(c)}
}

// A selectedGuard is a conn as the guarded.Guard of its selected mailbox.
type selectedGuard conn

func (g *selectedGuard) Confirmed() imap.UID { return g.session.confirmed }

func (g *selectedGuard) Confirm(ctx context.Context) error {
	if err := (*conn)(g).confirmSession(); err != nil {
		return err
	}
	return g.Recheck(ctx)
}

func (g *selectedGuard) Recheck(context.Context) error {
	c := (*conn)(g)
	if err := c.recheckSession(); err != nil {
		return err
	}
	return c.checkGuest()
}

// reader returns a reader for any mailbox. Without the right to read it, the error is errNoMailbox.
func (ac access) reader(box *mailstore.Info) guarded.Reader {
	return guarded.Reader{Store: ac.store, Guard: &namedGuard{access: ac, box: box}}
}

// A namedGuard is the guarded.Guard of a mailbox of whose messages the session has not been told.
type namedGuard struct {
	access access
	box    *mailstore.Info
}

func (*namedGuard) Confirmed() imap.UID { return 0 }

func (g *namedGuard) Confirm(context.Context) error {
	ac := g.access
	if !ac.foreign(g.box) {
		return ac.client.confirmLogin()
	}
	if err := ac.confirmRights(ownerMap(g.box)); err != nil {
		return err
	}
	if !ac.rightsOn(g.box).Has(reads) {
		return errNoMailbox
	}
	return nil
}

// Recheck confirms too. It follows only a read without a result, which must not differ from a refusal.
func (g *namedGuard) Recheck(ctx context.Context) error { return g.Confirm(ctx) }

// lastOf returns the highest UID of an ordered set, or 0.
func lastOf(uids imap.UIDSet) imap.UID {
	if len(uids) == 0 {
		return 0
	}
	return uids[len(uids)-1].Stop
}
