package upstream

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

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

// commands returns the SELECT and the command to send behind it.
func (o *opening) commands() []conn.Command {
	o.recent = conn.Search{Key: wire.SearchFlag(wire.FlagRecent), Lowest: true}
	return []conn.Command{o.sel, &o.recent}
}

// An opened is the result of the last opening of a mailbox.
type opened struct {
	permanent []imap.Flag // PERMANENTFLAGS; nil if the server has not sent them
	readOnly  bool        // the user may change nothing
}

// sameRights reports whether both results allow the same changes. Keywords come and go with messages.
func (o *opened) sameRights(other *opened) bool {
	return o.readOnly == other.readOnly && mailbox.NewFlags(o.permanent...).System == mailbox.NewFlags(other.permanent...).System &&
		slices.Contains(o.permanent, imap.FlagWildcard) == slices.Contains(other.permanent, imap.FlagWildcard)
}

// rightsLife limits the time in which a server without ACL is not asked for the same rights again.
const rightsLife = time.Second

// rightsKnown reports whether a client may open the mailbox without a new SELECT or EXAMINE.
func (b *box) rightsKnown() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.account.can(imap.CapACL) && time.Since(b.openedAt) < min(rightsLife, b.account.server.o.Trust)
}

// opened records the result of an opening.
func (b *box) opened(o *opening) {
	if o.sel.Err != nil {
		return
	}
	if !o.sel.ReadOnly {
		now := &opened{o.sel.Permanent, o.sel.ServerReadOnly}
		if before := b.answer.Swap(now); before != nil && !before.sameRights(now) {
			b.account.Renew() // other connections have selected the mailbox with the old rights
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.openedAt = time.Now()
	switch {
	case o.recent.Err != nil, o.again && b.recentFrom > 0 && len(o.recent.UIDs) == 0:
	case len(o.recent.UIDs) > 0:
		b.recentFrom = o.recent.UIDs[0].Start
	case o.sel.UIDNext > 0:
		b.recentFrom = max(b.recentFrom, o.sel.UIDNext)
	default:
		b.recentFrom = math.MaxUint32
	}
}

// claimRecent returns the first message that no session has claimed as recent, and claims all messages
// below upTo. The server gives \Recent to the connection that has selected the mailbox for the client,
// so this node decides which of its sessions gets it.
func (b *box) claimRecent(upTo imap.UID) imap.UID {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := b.recentFrom
	if first == 0 || first >= upTo {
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

// A remote implements mailstore.Remote for one account.
type remote struct {
	store   *Store
	account *openAccount
}

// Known implements mailstore.Remote.
func (r remote) Known(name string, writes bool) (mailstore.Info, bool) {
	if mailbox.CheckName(name) != nil {
		return mailstore.Info{}, false
	}
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	b := r.account.boxes[r.account.serverName(name)]
	if b == nil {
		return mailstore.Info{}, false
	}
	if writes && !b.writes.Swap(true) {
		b.mu.Lock()
		b.openedAt = time.Time{} // EXAMINE has not shown the rights to change the mailbox
		b.mu.Unlock()
	}
	return r.account.info(b, b.status.Load()), true
}

// Names implements mailstore.Remote.
func (r remote) Names(ctx context.Context) ([]mailstore.Info, error) {
	return r.store.Names(ctx, r.account.id)
}

// Find implements mailstore.Remote.
func (r remote) Find(ctx context.Context, name string, writes bool) (mailstore.Info, error) {
	if r.account.qresync { // the tracker opens the mailbox
		return r.store.lookup(ctx, r.account.id, name, nil)
	}
	sel := &conn.Select{ReadOnly: !writes}
	info, err := r.store.lookup(ctx, r.account.id, name, &opening{sel: sel})
	if err == nil && sel.Err != nil { // STATUS may be allowed where SELECT is not
		return mailstore.Info{}, boxFault("select mailbox", sel.Mailbox, sel.Err)
	}
	return info, err
}

// Owner implements mailstore.Owned.
func (r remote) Owner() uint64 { return r.account.owner }

// Answer implements mailstore.Remote.
func (r remote) Answer(id mailbox.ID) (permanent []imap.Flag, readOnly bool) {
	if b := r.store.knownBox(id); b != nil {
		if a := b.answer.Load(); a != nil {
			return a.permanent, a.readOnly
		}
	}
	return nil, false
}

// Parallel implements mailstore.Remote.
func (r remote) Parallel() bool { return r.account.server.o.MaxConnections > 1 }

// Look implements mailstore.Remote.
func (r remote) Look(ctx context.Context, id mailbox.ID) *mailbox.Change {
	if b := r.store.knownBox(id); b != nil {
		return r.store.lookAfterWrite(ctx, b, nil)
	}
	return nil
}
