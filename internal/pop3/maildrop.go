package pop3

import (
	"context"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/guarded"
	"github.com/starling-mail/starling/mailbox"
)

// writeTimeout limits a change of the store that goes on although the session must end.
const writeTimeout = 30 * time.Second

// A message is an entry of a maildrop.
type message struct {
	size       int64
	uid        imap.UID
	retrieved  bool // by RETR
	deleted    bool // marked by DELE
	unreadable bool // the store has found it damaged
}

// A maildrop is INBOX as it was at the login, with the marks of the session.
type maildrop struct {
	store    Store
	guard    loginGuard
	actor    string
	inbox    mailstore.Info
	messages []message // the first has the number 1
	ahead    readAhead
}

// A loginGuard is the guarded.Guard of a session. The listing confirms the login after it has read
// the UIDs, and the session never learns of further messages.
type loginGuard struct {
	confirm func(context.Context) error
	listed  imap.UID // the highest UID in the maildrop
}

func (g *loginGuard) Confirmed() imap.UID               { return g.listed }
func (g *loginGuard) Confirm(ctx context.Context) error { return g.confirm(ctx) }

// Recheck asks the session's context, which ends when the node hears of a revocation.
func (g *loginGuard) Recheck(ctx context.Context) error { return context.Cause(ctx) }

func (d *maildrop) reader() guarded.Reader {
	return guarded.Reader{Store: d.store, Guard: &d.guard}
}

func openMaildrop(ctx context.Context, o Options) (*maildrop, error) {
	inbox, err := o.Store.Lookup(ctx, o.Account, mailbox.Inbox)
	if err != nil {
		return nil, err
	}
	d := &maildrop{store: o.Store, guard: loginGuard{confirm: o.Confirm}, actor: o.Actor, inbox: inbox}
	d.messages = make([]message, 0, inbox.Counts.Messages)
	last := inbox.Counts.UIDNext - 1
	page := mailstore.Page{More: true}
	for page.More && d.guard.listed < last {
		rest := imap.UIDSet{{Start: d.guard.listed + 1, Stop: last}}
		err := d.reader().Page(ctx, inbox.ID, rest, mailstore.FieldSize, mailstore.ChunkSize, &page)
		if err != nil {
			return nil, err
		}
		for i := range page.Rows {
			row := &page.Rows[i]
			d.messages = append(d.messages, message{uid: row.UID, size: row.Size})
			d.guard.listed = row.UID
		}
	}
	return d, nil
}

// reset removes the marks of RETR and DELE.
func (d *maildrop) reset() {
	for i := range d.messages {
		d.messages[i].retrieved = false
		d.messages[i].deleted = false
	}
}

// chunks returns the UIDs of the chosen messages, in sets for one transaction each.
func (d *maildrop) chunks(chosen func(message) bool) []imap.UIDSet {
	var uids []imap.UID
	for _, m := range d.messages {
		if chosen(m) {
			uids = append(uids, m.uid)
		}
	}
	var sets []imap.UIDSet
	for chunk := range slices.Chunk(uids, mailstore.ChunkSize) {
		sets = append(sets, imap.UIDSetNum(chunk...))
	}
	return sets
}

// write confirms the login and makes a change. The end of the session does not interrupt it.
func (d *maildrop) write(ctx context.Context, change func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	err := d.guard.Confirm(ctx)
	if err != nil {
		return err
	}
	return change(mailstore.WithActor(ctx, d.actor))
}

// saveFlags gives \Seen to the retrieved messages, and takes \Recent from all that were listed.
func (d *maildrop) saveFlags(ctx context.Context) error {
	seen := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen), Implicit: true}
	for _, uids := range d.chunks(func(m message) bool { return m.retrieved }) {
		err := d.write(ctx, func(ctx context.Context) error {
			_, err := d.store.UpdateFlags(ctx, d.inbox.ID, uids, seen)
			return err
		})
		if err != nil {
			return err
		}
	}
	if len(d.messages) == 0 || d.guard.listed < d.inbox.RecentFrom {
		return nil
	}
	return d.write(ctx, func(ctx context.Context) error {
		_, err := d.store.ClaimRecent(ctx, d.inbox.ID, d.guard.listed+1)
		return err
	})
}

// expunge removes the messages that this session has marked, and no others that have \Deleted.
func (d *maildrop) expunge(ctx context.Context) error {
	deleted := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)}
	for _, uids := range d.chunks(func(m message) bool { return m.deleted }) {
		err := d.write(ctx, func(ctx context.Context) error {
			_, err := d.store.UpdateFlags(ctx, d.inbox.ID, uids, deleted)
			if err != nil {
				return err
			}
			_, err = d.store.Expunge(ctx, d.inbox.ID, uids)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
