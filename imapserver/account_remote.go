package imapserver

import (
	"cmp"
	"context"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/sorting"
	"github.com/starling-mail/starling/tracker"
)

// remoteMailboxes is the mailboxAccess of an account on a backend. Each optional interface of the
// Remote has one method here, which also covers a Remote without it.
type remoteMailboxes struct {
	remote mailstore.Remote // bound to the client's credential
}

func (m remoteMailboxes) open(c *conn, name string, readOnly bool) (*session, mailstore.Info, error) {
	name = mailbox.CanonicalName(name)
	_, known := m.known(name)
	s, info, err := m.tryOpen(c, name, readOnly, false)
	existed := known || !info.ID.IsZero()
	if existed && mailbox.KindOf(err) == mailbox.NonExistent { // another mailbox may have this name now
		return m.tryOpen(c, name, readOnly, true)
	}
	return s, info, err
}

// tryOpen is one attempt of open. With mustFind, it does not rely on this node's data of the name.
func (m remoteMailboxes) tryOpen(c *conn, name string, readOnly, mustFind bool) (*session, mailstore.Info, error) {
	r := m.remote
	numbered := func(info *mailstore.Info) bool { return !c.lacks(mailstore.ModSeqs) && !info.NoModSeqs }
	// The tracker asks the server for the latest changes if the server numbers them. If this node knows
	// the mailbox, nothing else need be asked. Otherwise the mailbox's watcher is polled, which logs
	// its own failures.
	info, known := r.Known(name, !readOnly)
	var polled *mailbox.Change
	if !known || mustFind || !numbered(&info) {
		var polling sync.WaitGroup
		if id := info.ID; known && !numbered(&info) {
			polling.Go(func() { polled, _ = m.poll(c.ctx(), id) })
		}
		var err error
		info, err = r.Find(c.ctx(), name, !readOnly)
		polling.Wait()
		if err != nil {
			return nil, info, err
		}
		if !known && !numbered(&info) { // returns at once unless another node watches the mailbox
			polled, _ = m.poll(c.ctx(), info.ID)
		}
		name = info.Name
		r.Known(name, !readOnly)
	}
	s := c.newSession(&info, readOnly)
	var err error
	s.view, err = c.srv.opts.Trackers.OpenRemote(c.ctx(), m.trackedID(info.ID), s, tracker.Remote{
		Latest: numbered(&info),
		Owner:  m.owner(),
	})
	if mustFind && mailbox.KindOf(err) == mailbox.NonExistent {
		// STATUS has just found the mailbox, so the server's answers disagree about its UIDVALIDITY.
		// After NONEXISTENT, a client might delete its copy.
		return nil, info, no(imap.ResponseCodeUnavailable, "the mailbox is being replaced, try again")
	}
	if err != nil {
		return nil, info, err
	}
	if polled != nil && polled.Mailbox == info.ID {
		if err := s.view.ReachChange(c.ctx(), polled); err != nil { // the changes are reported later
			c.log(c.srv.opts.Log.Debug()).Err(err).Msg("command answered without the latest changes")
		}
	}
	if now, ok := r.Known(name, !readOnly); ok {
		info = now // with the latest RecentFrom
	}
	if !readOnly {
		permanent, unchangeable := r.Answer(info.ID)
		s.permanent = permanent
		s.readOnly = s.readOnly || unchangeable
	}
	return s, info, nil
}

// trackedID returns the ID under which the trackers know a mailbox. Clients with different
// credentials share no tracker: the same name and UIDVALIDITY may stand for other mail.
func (m remoteMailboxes) trackedID(box mailbox.ID) mailbox.ID {
	if scoped, ok := m.remote.(interface{ TrackedID(mailbox.ID) mailbox.ID }); ok {
		return scoped.TrackedID(box)
	}
	return box
}

func (m remoteMailboxes) catchUp(c *conn, to goal) error {
	s := c.session
	if to != addedMessages {
		change, err := m.poll(c.ctx(), s.box)
		if err != nil || change == nil {
			return err
		}
		return s.view.ReachChange(c.ctx(), change)
	}
	if !s.noModSeqs && !c.lacks(mailstore.ModSeqs) {
		return s.view.Refresh(c.ctx()) // the tracker can ask the server for the changes itself
	}
	change := m.remote.Look(c.ctx(), s.box)
	if change == nil {
		return errNoAnswer
	}
	return s.view.ReachChange(c.ctx(), change)
}

// poll asks the backend for the changes of a mailbox. It returns the Change up to which they are
// known, or nil if the backend need not be asked. Any goroutine may call it.
func (m remoteMailboxes) poll(ctx context.Context, box mailbox.ID) (*mailbox.Change, error) {
	if poller, ok := m.remote.(mailstore.Poller); ok {
		return poller.Poll(ctx, box)
	}
	return nil, nil
}

func (m remoteMailboxes) known(name string) (mailstore.Info, bool) {
	return m.remote.Known(mailbox.CanonicalName(name), false)
}

func (m remoteMailboxes) names(c *conn, prefix string) ([]mailstore.Info, error) {
	if lister, ok := m.remote.(mailstore.PrefixLister); ok {
		return lister.NamesWithPrefix(c.ctx(), prefix)
	}
	return m.remote.Names(c.ctx())
}

func (m remoteMailboxes) clientDelimiter() byte {
	if remote, ok := m.remote.(interface{ ClientDelimiter() byte }); ok {
		return remote.ClientDelimiter()
	}
	return 0
}

func (remoteMailboxes) appendLimit(settings *Settings) int64 { return backendAppendLimit(settings) }

// backendAppendLimit returns the configured limit for messages on their way to a backend, in octets.
func backendAppendLimit(settings *Settings) int64 {
	return cmp.Or(settings.UpstreamAppendLimit, settings.AppendLimit)
}

func (m remoteMailboxes) alerts(cursor uint32) ([]string, uint32) {
	if alerter, ok := m.remote.(mailstore.Alerter); ok {
		return alerter.Alerts(cursor)
	}
	return nil, cursor
}

func (m remoteMailboxes) contentKey(c *conn) uint64 {
	if keyed, ok := m.remote.(interface{ ContentKey(mailbox.ID) uint64 }); ok {
		return keyed.ContentKey(c.session.box)
	}
	if keyed, ok := c.credential.(interface{ Key() uint64 }); ok {
		return keyed.Key()
	}
	return m.owner()
}

// owner returns the number of mailstore.Owned, or 0.
func (m remoteMailboxes) owner() uint64 {
	if owned, ok := m.remote.(mailstore.Owned); ok {
		return owned.Owner()
	}
	return 0
}

// relayedMessages is the messageAccess that reads from a backend.
type relayedMessages struct {
	relay mailstore.Relay
}

func (m relayedMessages) fetch(f *fetcher, uids imap.UIDSet) error {
	return f.relayed(m.relay, uids)
}

func (relayedMessages) sift(_ *conn, uids imap.UIDSet, _ mailstore.Filter) (imap.UIDSet, error) {
	return uids, nil
}

// A sorter is a mailstore.Relay that asks its server to sort. A nil result leaves the work to the
// caller.
type sorter interface {
	Sort(ctx context.Context, box mailbox.ID, uids imap.UIDSet, criteria []wire.SortCriterion) []imap.UID
}

func (m relayedMessages) sort(c *conn, box mailbox.ID, uids []imap.UID, criteria []wire.SortCriterion) ([]imap.UID, error) {
	server, ok := m.relay.(sorter)
	if !ok {
		return nil, nil
	}
	var sorted []imap.UID
	err := c.whileConnected(func(ctx context.Context) error {
		sorted = server.Sort(ctx, box, uidset.Of(uids...), criteria)
		return nil
	})
	return sorted, err
}

func (m relayedMessages) sortValues(r *sortReader, uids imap.UIDSet) ([]*sorting.Batch, error) {
	batch := sorting.NewBatch(r.keys)
	r.batches = []*sorting.Batch{batch}
	err := r.conn.relaySortValues(m.relay, uids, r.fields, func(message sorting.Message) error {
		if err := r.search.checkDeadline(); err != nil {
			return err
		}
		return r.add(batch, message)
	})
	return r.batches, err
}

func (m relayedMessages) openURL(c *conn, _ *urlMessage, box *mailstore.Info, u *wire.URL) (*urlPart, error) {
	return c.relayURL(m.relay, box, u)
}
