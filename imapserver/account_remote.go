package imapserver

import (
	"cmp"
	"context"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/internal/base/optional"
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
	_, known := m.remote.Known(name, false)
	s, info, err := m.tryOpen(c, name, readOnly, false)
	existed := known || !info.ID.IsZero()
	if existed && mailbox.KindOf(err) == mailbox.NonExistent { // another mailbox may have this name now
		return m.tryOpen(c, name, readOnly, true)
	}
	return s, info, err
}

// A selectForwarder is a mailstore.Remote that sends a client's SELECT to the backend, and passes on
// its answer.
type selectForwarder interface {
	BeginSelect(ctx context.Context, writes bool) context.Context
	FirstUnseen(ctx context.Context) (number, messages uint32)
}

// A backendUnseen is the response code UNSEEN of a backend's answer to SELECT.
type backendUnseen struct {
	number   uint32 // 0: the backend has sent none
	messages uint32 // in the same answer
}

// numberAmong returns the number for a client that counts these messages, or 0 if it may be wrong.
func (u *backendUnseen) numberAmong(messages uint32) uint32 {
	if messages != u.messages || u.number > messages {
		return 0
	}
	return u.number
}

// tryOpen is one attempt of open. With mustFind, it does not rely on this node's data of the name.
func (m remoteMailboxes) tryOpen(c *conn, name string, readOnly, mustFind bool) (*session, mailstore.Info, error) {
	r := m.remote
	ctx := c.ctx()
	forwarder, forwards := r.(selectForwarder)
	if forwards {
		ctx = forwarder.BeginSelect(ctx, !readOnly)
	}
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
		info, err = r.Find(ctx, name, !readOnly)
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
	s.view, err = c.srv.opts.Trackers.OpenRemote(ctx, m.trackedID(info.ID), s, tracker.Remote{
		Latest:   numbered(&info),
		Owner:    m.owner(),
		NoUnseen: forwards,
	})
	if mustFind && mailbox.KindOf(err) == mailbox.NonExistent {
		// Find has just found the mailbox, so the server's answers disagree about its UIDVALIDITY.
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
	if forwards {
		number, messages := forwarder.FirstUnseen(ctx)
		s.unseen = &backendUnseen{number: number, messages: messages}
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
	if scoped, ok := m.remote.(optional.TrackingScope); ok {
		return scoped.TrackedID(box)
	}
	return box
}

func (m remoteMailboxes) catchUp(c *conn, to goal) error {
	s := c.session
	if to == unwatchedChanges && !m.isPolled(c.ctx(), s.box) {
		return nil
	}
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

// A pollReporter is a mailstore.Remote that knows which mailboxes it only polls.
type pollReporter interface {
	IsPolled(ctx context.Context, id mailbox.ID) bool
}

func (m remoteMailboxes) isPolled(ctx context.Context, box mailbox.ID) bool {
	reporter, ok := m.remote.(pollReporter)
	return ok && reporter.IsPolled(ctx, box)
}

// An appendReporter is a mailstore.Remote that may learn of a new message from the answer to its APPEND.
type appendReporter interface {
	Appended(ctx context.Context, id mailbox.ID, uid imap.UID) *mailbox.Change
}

func (m remoteMailboxes) awaitAppended(c *conn, uid imap.UID) bool {
	reporter, ok := m.remote.(appendReporter)
	if !ok {
		return false
	}
	s := c.session
	change := reporter.Appended(c.ctx(), s.box, uid)
	return change != nil && s.view.ReachChange(c.ctx(), change) == nil && s.view.Untold().Contains(uid)
}

// A closeForwarder is a mailstore.Remote that leaves it to its server whether CLOSE removes messages.
type closeForwarder interface {
	Close(ctx context.Context, id mailbox.ID) (*mailbox.Change, error)
}

func (m remoteMailboxes) expungeOnClose(c *conn) error {
	forwarder, ok := m.remote.(closeForwarder)
	if !ok {
		return localMailboxes{}.expungeOnClose(c)
	}
	change, err := forwarder.Close(c.ctx(), c.session.box)
	if change != nil {
		c.reachWritten(change) // for the other clients
	}
	return err
}

// A destinationFinder is a mailstore.Remote that need not ask its server before messages are added.
type destinationFinder interface {
	Destination(ctx context.Context, name string) (info mailstore.Info, done func(), err error)
}

func (m remoteMailboxes) destination(c *conn, name string) (mailstore.Info, func(), error) {
	name = mailbox.CanonicalName(name)
	if finder, ok := m.remote.(destinationFinder); ok {
		return finder.Destination(c.ctx(), name)
	}
	if info, ok := m.remote.Known(name, false); ok {
		return info, func() {}, nil
	}
	return localMailboxes{}.destination(c, name)
}

// A sizer is a mailstore.Remote that asks its server for the size of a mailbox only on demand.
type sizer interface {
	Size(ctx context.Context, id mailbox.ID) (int64, error)
}

func (m remoteMailboxes) size(c *conn, info *mailstore.Info) (int64, error) {
	lacking := info.Counts.Size == 0 && info.Counts.Messages > 0
	if s, ok := m.remote.(sizer); ok && lacking {
		return s.Size(c.ctx(), info.ID)
	}
	return info.Counts.Size, nil
}

func (m remoteMailboxes) names(c *conn, prefix string) ([]mailstore.Info, error) {
	if lister, ok := m.remote.(mailstore.PrefixLister); ok {
		return lister.NamesWithPrefix(c.ctx(), prefix)
	}
	return m.remote.Names(c.ctx())
}

func (m remoteMailboxes) clientDelimiter() byte {
	if remote, ok := m.remote.(optional.DelimiterReporter); ok {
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
	if keyed, ok := m.remote.(optional.ContentKeyer); ok {
		return keyed.ContentKey(c.session.box)
	}
	if keyed, ok := c.credential.(optional.KeyedCredential); ok {
		return keyed.Key()
	}
	return m.owner()
}

// A clientCounter is a mailstore.Remote that knows how many clients use it.
type clientCounter interface {
	Clients() int
}

func (m remoteMailboxes) sharesContent() bool {
	counter, ok := m.remote.(clientCounter)
	return !ok || counter.Clients() > 1
}

// owner returns the number of mailstore.Owned, or 0.
func (m remoteMailboxes) owner() uint64 {
	if owned, ok := m.remote.(mailstore.Owned); ok {
		return owned.Owner()
	}
	return 0
}

// remoteMessages is the messageAccess that reads from a backend.
type remoteMessages struct {
	source mailstore.Relay
}

func (m remoteMessages) fetch(f *fetcher, uids imap.UIDSet) error {
	for page := range uidset.Chunks(uids, remotePage) {
		if err := f.fetchRemote(m.source, page); err != nil {
			return err
		}
	}
	return nil
}

func (remoteMessages) sift(_ *conn, uids imap.UIDSet, _ mailstore.Filter) (imap.UIDSet, error) {
	return uids, nil
}

// A sorter is a mailstore.Relay that asks its server to sort. A nil result leaves the work to the
// caller.
type sorter interface {
	Sort(ctx context.Context, box mailbox.ID, uids imap.UIDSet, criteria []wire.SortCriterion) []imap.UID
}

func (m remoteMessages) sort(c *conn, box mailbox.ID, uids []imap.UID, criteria []wire.SortCriterion) ([]imap.UID, error) {
	server, ok := m.source.(sorter)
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

func (m remoteMessages) sortValues(r *sortReader, uids imap.UIDSet) ([]*sorting.Batch, error) {
	batch := sorting.NewBatch(r.keys)
	r.batches = []*sorting.Batch{batch}
	err := r.conn.remoteSortValues(m.source, uids, r.fields, func(message sorting.Message) error {
		if err := r.search.checkDeadline(); err != nil {
			return err
		}
		return r.add(batch, message)
	})
	return r.batches, err
}

func (m remoteMessages) openURL(c *conn, _ *urlMessage, box *mailstore.Info, u *wire.URL) (*urlPart, error) {
	return c.remoteURL(m.source, box, u)
}
