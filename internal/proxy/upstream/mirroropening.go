package upstream

import (
	"cmp"
	"context"
	"time"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A firstListing is the listing that goes with a client's SELECT of a mailbox without a mirror. The
// mailbox's new watcher continues from it, as if it had made the listing and then lent its connection.
type firstListing struct {
	*messageListing
	began   time.Time
	backlog *backlog
	syncer  *mirrorSyncer // with the listing in its mirror; nil until the mailbox's ID is known
}

// openAndList is opening.run for a mailbox that needs a new mirror.
func (s *Store) openAndList(ctx context.Context, sess *session, c *imapclient.Conn, o *opening) error {
	o.again = isWritable(c, o.sel.Mailbox)
	named := &box{Account: sess.id, session: sess, name: o.sel.Mailbox, onlyName: true}
	f := newMirrorSyncer(named, s.cache)
	c.Updates = func(u imapclient.Update) { f.update(u) }
	defer func() { c.Updates = nil }()

	began := time.Now()
	listing, err := f.read(ctx, c, selectMode(o.sel.ReadOnly), f.findBaseline())
	switch {
	case err != nil && listing.firstAnswer != nil: // no refusal means that the mailbox is gone
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "read mailbox", Err: err}
	case err != nil:
		return err
	}
	o.sel = *listing.firstAnswer
	o.sel.UIDNext = cmp.Or(o.sel.UIDNext, listing.messages.UIDNext())
	o.firstRecent, _ = listing.messages.UID(o.firstRecentNumber())
	o.listing = &firstListing{messageListing: listing, began: began, backlog: newBacklog(c, nil)}
	return nil
}

// keepListing keeps a listing for the mailbox's next watcher. If another client has started a watcher
// meanwhile, its mirror may be older than the listing, and is brought up to date instead.
func (s *Store) keepListing(ctx context.Context, b *box, first *firstListing) {
	first.syncer = newMirrorSyncer(b, s.cache)
	usable := first.answer.UIDValidity == b.uidValidity && first.syncer.finishListing(first.messageListing) == nil
	first.syncer.m.Commit()

	s.mu.Lock()
	watched := b.currentWatcher() != nil
	switch {
	case watched || !usable:
		b.firstListing = nil
	case b.firstListing == nil || !first.began.Before(b.firstListing.began):
		b.firstListing = first
	}
	s.mu.Unlock()
	if watched {
		b.resync(ctx, nil)
	}
}

// newWatcher returns a watcher for b that has not started. mu is held.
func (s *Store) newWatcher(b *box) *mailboxWatcher {
	group := s.useAccountWatcher(b.session)
	first := b.firstListing
	if first == nil {
		return newMailboxWatcher(s, group, b, b.source.newSyncer())
	}
	b.firstListing = nil
	w := newMailboxWatcher(s, group, b, first.syncer)
	w.backlog.Store(first.backlog)
	first.backlog.watcher.Store(w)
	if first.backlog.hasUpdates() {
		w.noteReport()
	}
	return w
}
