package upstream

import (
	"cmp"
	"context"
	"math"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// An opening is a SELECT or EXAMINE on behalf of a client. The client gets some of the server's answers
// as they are.
type opening struct {
	sel    *conn.Select
	recent conn.Search // the first message with \Recent
	// again means that the connection had opened the mailbox for changes before. Messages that have
	// arrived since are not recent any more: the server has reported them to this connection.
	again bool
}

// commands returns the SELECT and the command to send behind it. It drops the results of an earlier
// attempt.
func (o *opening) commands(name string) []conn.Command {
	*o.sel = conn.Select{Mailbox: name, ReadOnly: o.sel.ReadOnly}
	o.recent = conn.Search{Key: wire.SearchFlag(wire.FlagRecent), Lowest: true}
	return []conn.Command{o.sel, &o.recent}
}

// opened records the result of an opening.
func (b *box) opened(o *opening) {
	if o.sel.Err != nil {
		return
	}
	b.noteRights(o.sel)
	b.openings.Add(1)
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case o.recent.Err != nil, o.again && b.recentFrom > 0 && len(o.recent.UIDs) == 0:
	case len(o.recent.UIDs) > 0:
		b.recentFrom = o.recent.UIDs[0].Start
		b.recentTo = max(o.sel.UIDNext, b.recentFrom+1)
	case o.sel.UIDNext > 0:
		b.recentFrom = max(b.recentFrom, o.sel.UIDNext)
	default:
		b.recentFrom = math.MaxUint32
	}
}

// claimRecent returns the first message that no session has claimed as recent, and claims all messages
// below upTo. The server gives \Recent to the connection that has selected the mailbox for the client,
// so this node decides which of its sessions gets it. Messages that have arrived since go to the
// clients of the mailbox's publisher, so that none is recent for two clients.
func (b *box) claimRecent(upTo imap.UID) imap.UID {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := b.recentFrom
	if first == 0 || first >= upTo || first >= b.recentTo && !b.isPublisher.Load() {
		return upTo
	}
	b.recentFrom = upTo
	return first
}

// recent returns the first message that no session has claimed as recent. next is UIDNEXT.
func (b *box) recent(next imap.UID) imap.UID {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.recentFrom, next)
}

// A remote implements mailstore.Remote for the clients of one session.
type remote struct {
	store   *Store
	id      mailbox.AccountID
	client  mailbox.Credential
	account *session // nil if the session had ended when For was called
}

// For implements mailstore.CredentialScoped.
func (r remote) For(credential mailbox.Credential) mailstore.Remote {
	r.client, r.account = credential, r.store.sessionOf(credential, r.id)
	return r
}

// context binds ctx to the session.
func (r remote) context(ctx context.Context) context.Context {
	return mailbox.WithCredential(ctx, r.client)
}

// TrackedID returns the ID under which a tracker must open a mailbox for the session's clients.
func (r remote) TrackedID(id mailbox.ID) mailbox.ID {
	if r.account == nil {
		return mailbox.ID{}
	}
	return r.account.trackedID(id)
}

// Known implements mailstore.Remote.
func (r remote) Known(name string, writes bool) (mailstore.Info, bool) {
	if r.account == nil || mailbox.CheckName(name) != nil {
		return mailstore.Info{}, false
	}
	r.store.mu.Lock()
	b := r.account.boxes[r.account.serverName(name)]
	r.store.mu.Unlock()
	if b == nil {
		return mailstore.Info{}, false
	}
	if writes {
		b.writes.Store(true)
	}
	return r.account.info(b, b.status.Load()), true
}

// Names implements mailstore.Remote.
func (r remote) Names(ctx context.Context) ([]mailstore.Info, error) {
	return r.store.Names(r.context(ctx), r.id)
}

// Find implements mailstore.Remote.
func (r remote) Find(ctx context.Context, name string, writes bool) (mailstore.Info, error) {
	ctx = r.context(ctx)
	// A tracker opens a mailbox itself if it asks the server for the changes.
	if r.account != nil && r.account.qresync {
		info, err := r.store.lookup(ctx, r.id, name, nil)
		if err != nil || !info.NoModSeqs {
			return info, err
		}
	}
	sel := &conn.Select{ReadOnly: !writes}
	info, err := r.store.lookup(ctx, r.id, name, &opening{sel: sel})
	if err == nil && sel.Err != nil { // STATUS may be allowed where SELECT is not
		return mailstore.Info{}, boxFault("select mailbox", sel.Mailbox, sel.Err)
	}
	return info, err
}

// Answer implements mailstore.Remote.
func (r remote) Answer(id mailbox.ID) (permanent []imap.Flag, readOnly bool) {
	b, err := r.store.box(r.context(context.Background()), id, "select mailbox")
	if err != nil {
		return nil, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rights == nil {
		return nil, false
	}
	return b.rights.permanent, b.rights.readOnly
}

// Parallel implements mailstore.Remote.
func (r remote) Parallel() bool { return r.account != nil && r.account.Parallel() }

// Look implements mailstore.Remote.
func (r remote) Look(ctx context.Context, id mailbox.ID) *mailbox.Change {
	b, err := r.store.box(r.context(ctx), id, "read changes")
	if err != nil {
		return nil
	}
	return b.resync(ctx, nil)
}
