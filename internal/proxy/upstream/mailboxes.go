package upstream

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// statusItems returns the STATUS items to ask for: those that determine a mailbox's ID, and the
// counts. Package imapserver requests the sizeItems only when a client does.
func (sess *session) statusItems() imapclient.StatusItems {
	items := imapclient.StatusMessages | imapclient.StatusUIDNext | imapclient.StatusUIDValidity | imapclient.StatusUnseen
	if sess.can(imap.CapCondStore) {
		items |= imapclient.StatusHighestModSeq
	}
	if !sess.namesOnly && sess.can(imap.CapObjectID) {
		items |= imapclient.StatusMailboxID
	}
	return items
}

// sizeItems returns the STATUS items for which a server may have to read all messages.
func (sess *session) sizeItems() (items imapclient.StatusItems) {
	if sess.can(imap.CapStatusSize) {
		items |= imapclient.StatusSize
	}
	if sess.can(imap.CapIMAP4rev2) {
		items |= imapclient.StatusDeleted
	}
	return items
}

// countedItems returns the further STATUS items for the counts that webhooks get.
func (sess *session) countedItems() imapclient.StatusItems {
	if sess.noCounts {
		return 0
	}
	return sess.sizeItems()
}

// info returns the mailstore.Info of a mailbox with this status.
func (sess *session) info(b *box, st *imapclient.StatusData) mailstore.Info {
	_, native := b.source.(*nativeSource)
	return mailstore.Info{
		ID:          b.ID,
		Account:     sess.id,
		Name:        toLocalName(b.name, sess.delimiter),
		UIDValidity: st.UIDValidity,
		ModSeq:      max(st.HighestModSeq, 1),
		RecentFrom:  b.recent(st.UIDNext),
		NoModSeqs:   sess.qresync && !native,
		Counts: mailbox.Counts{
			Messages: st.Messages,
			Unseen:   st.Unseen,
			Deleted:  st.Deleted,
			Size:     st.Size,
			UIDNext:  st.UIDNext,
		},
	}
}

// statusByExamine completes a STATUS that has no UIDVALIDITY, or 0, with the answer to EXAMINE.
func statusByExamine(ctx context.Context, c *imapclient.Conn, st *imapclient.Status) error {
	sel := imapclient.Select{Mailbox: st.Mailbox, ReadOnly: true}
	if err := c.Do(ctx, &sel); err != nil {
		return err
	}
	d := &st.Data
	d.UIDValidity = sel.UIDValidity
	d.UIDNext = cmp.Or(d.UIDNext, sel.UIDNext)
	d.Messages = cmp.Or(d.Messages, sel.Exists)
	if sel.NoUIDValidity || sel.NoModSeq {
		d.HighestModSeq = 0 // QRESYNC needs the server's own UIDVALIDITY
	}
	return nil
}

// Lookup implements mailstore.Mailboxes. It asks the server, and so notices if a mailbox was
// replaced or deleted.
func (s *Store) Lookup(ctx context.Context, account mailbox.AccountID, name string) (mailstore.Info, error) {
	result := s.lookupAll(ctx, account, []mailstore.LookupRequest{{Name: name}})[0]
	return result.Value, result.Err
}

// Limits for repeating STATUS while a mailbox is being created. The delays add up to 630 ms.
const (
	maxStatusAttempts = 7
	firstStatusDelay  = 10 * time.Millisecond
	maxStatusDelay    = 320 * time.Millisecond
)

const lookupOp = "find mailbox"

// A mailboxLookup is one call of Lookup.
type mailboxLookup struct {
	session *session
	name    string   // as clients see it
	before  *box     // that had the name; may be nil
	open    *opening // takes the place of STATUS; may be nil
	status  imapclient.Status
}

// lookupByOpening is Lookup, but opens the mailbox for a client instead of sending STATUS.
func (s *Store) lookupByOpening(ctx context.Context, account mailbox.AccountID, name string, open *opening) (mailstore.Info, error) {
	l, err := s.newLookup(ctx, account, name)
	if err != nil {
		return mailstore.Info{}, err
	}
	sess := l.session
	serverName := l.status.Mailbox
	l.open = open
	isWatched := l.before != nil && l.before.currentWatcher() != nil
	open.lists = !sess.qresync && !isWatched
	err = sess.Run(ctx, connpool.Need{Mailbox: serverName}, func(c *imapclient.Conn) (err error) {
		l.status, err = s.statusByOpening(ctx, sess, c, serverName, open)
		return l.explain(ctx, c, err)
	})
	return s.finishLookup(ctx, l, err)
}

func (s *Store) newLookup(ctx context.Context, account mailbox.AccountID, name string) (*mailboxLookup, error) {
	sess := s.session(ctx, account)
	if sess == nil {
		return nil, s.noUser(ctx)
	}
	if err := mailbox.CheckName(name); err != nil {
		return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: lookupOp, Err: err}
	}
	name, err := sess.shownName(ctx, name)
	if err != nil {
		return nil, err
	}
	l := &mailboxLookup{session: sess, name: name, status: imapclient.Status{Mailbox: sess.serverName(name)}}
	s.mu.Lock()
	defer s.mu.Unlock()
	l.before = sess.boxes[l.status.Mailbox]
	return l, nil
}

// explain returns err, unless that is a refusal without a reason, and the mailbox does not exist.
func (l *mailboxLookup) explain(ctx context.Context, c *imapclient.Conn, err error) error {
	if !unexplained(err) || isInbox(l.name) {
		return err
	}
	entries, listErr := entriesNamed(ctx, c, l.status.Mailbox)
	switch {
	case listErr != nil, slices.ContainsFunc(entries, isSelectable):
		return err
	case len(entries) == 0:
		return errNoBox(lookupOp)
	}
	// The client sees the name in LIST, so it gets the server's words, and no NONEXISTENT.
	refusal, _ := errors.AsType[*imapclient.StatusError](err)
	return &mailbox.Error{Kind: mailbox.NonExistent, Op: lookupOp, Code: mailbox.NoCode, Text: oneLine(refusal.Text), Err: errNoSelect}
}

// errNoSelect is the cause of a failed lookup if the name is only a level of the hierarchy.
var errNoSelect = errors.New("the server lists the name as not selectable")

// finishLookup records the server's answer, or its failure err. The caller must hold no connection.
func (s *Store) finishLookup(ctx context.Context, l *mailboxLookup, err error) (mailstore.Info, error) {
	sess := l.session
	st := &l.status
	err = boxFault(lookupOp, l.name, err)
	if err != nil {
		missing := mailbox.KindOf(err) == mailbox.NonExistent
		if missing && isBelowInbox(l.name) && sess.inboxNames.Load() == nil {
			// The list shows whether the server spells INBOX in another way.
			_, err := s.Names(ctx, sess.id)
			if err == nil && sess.serverName(l.name) != st.Mailbox {
				return s.repeatLookup(ctx, l)
			}
		}
		if missing && l.before != nil {
			s.gone(l.before, mailbox.EventDeleted)
		}
		return mailstore.Info{}, err
	}
	data := st.Data // a copy, because the mailbox keeps it
	b := s.learn(sess, st.Mailbox, &data)
	if b == nil {
		return mailstore.Info{}, s.noUser(ctx)
	}
	if o := l.open; o != nil {
		b.opened(o)
		o.client.foundIn = b
		if o.listing != nil {
			s.keepListing(ctx, b, o.listing)
			o.listing = nil
		}
	}
	// If no connection watches this mailbox, or the watcher has not noticed the latest changes, some
	// changes are unknown. Find them now, because a client may be about to select the mailbox.
	if b.isPolled() || b.mirrorLacks(&data) {
		b.resync(ctx, nil)
	}
	return sess.info(b, &data), nil
}

func (s *Store) repeatLookup(ctx context.Context, l *mailboxLookup) (mailstore.Info, error) {
	if l.open != nil {
		return s.lookupByOpening(ctx, l.session.id, l.name, l.open)
	}
	return s.Lookup(ctx, l.session.id, l.name)
}

// completeValidity sends further commands if the answer to STATUS has no usable UIDVALIDITY.
func (s *Store) completeValidity(ctx context.Context, c *imapclient.Conn, l *mailboxLookup) error {
	st := &l.status
	for attempt := 1; st.Data.UIDValidity == 0; attempt++ {
		// Dovecot sends the UIDVALIDITY 0 while another connection creates the mailbox.
		beingCreated := l.before == nil && st.Data.Messages == 0
		if !beingCreated || attempt == maxStatusAttempts {
			return statusByExamine(ctx, c, st)
		}
		// If ctx ends, the next command returns its error.
		_ = pause.Sleep(ctx, backoff.Delay(firstStatusDelay, maxStatusDelay, attempt))
		*st = imapclient.Status{Mailbox: st.Mailbox, Items: st.Items}
		_ = c.Do(ctx, append(s.beforeStatus(ctx, l.session, c, st.Mailbox), st)...) // st has the result
		if st.Err != nil {
			return st.Err
		}
	}
	return nil
}

// statusByOpening runs o, and returns its answer as a status. It also lists the messages, which a
// tracker will need next, unless the mailbox has a mirror.
func (s *Store) statusByOpening(ctx context.Context, sess *session, c *imapclient.Conn, serverName string, o *opening) (imapclient.Status, error) {
	mustEnable := sess.can(imap.CapCondStore) && !sess.qresync
	readOnly := o.sel.ReadOnly && sess.mayExamine()
	*o = opening{client: o.client, sel: imapclient.Select{Mailbox: serverName, ReadOnly: readOnly, CondStore: mustEnable}, lists: o.lists}
	if sess.qresync {
		o.all = listOfUIDs()
	}
	st := imapclient.Status{Mailbox: serverName}
	var err error
	if o.lists {
		err = s.openAndList(ctx, sess, c, o)
	} else {
		err = o.run(ctx, c)
	}
	if err != nil {
		return st, err
	}
	st.Data = o.status(sess)
	mayChange := !sess.qresync && o.sel.ReadOnly && o.sel.Exists == 0 && o.sel.UIDNext <= 1
	if !mayChange {
		return st, nil
	}
	// Until a mailbox has had a message or a SELECT, Courier sends the current time as UIDVALIDITY. SELECT
	// changes nothing else in an empty mailbox. But a connection that stayed after it would take \Recent
	// from new messages. A proxy in front of Courier may hide its greeting.
	sel := imapclient.Select{Mailbox: serverName}
	o.listing = nil
	err = c.Do(ctx, &sel, &imapclient.Select{Mailbox: serverName, ReadOnly: true})
	if err == nil && !sel.NoUIDValidity {
		st.Data.UIDValidity = sel.UIDValidity
	}
	return st, imapclient.IgnoreRefusal(err)
}

// Snapshot implements mailstore.Mailboxes.
func (s *Store) Snapshot(ctx context.Context, id mailbox.ID) (*mailstore.Snapshot, error) {
	return s.snapshot(ctx, id, nil)
}

// snapshot is Snapshot for the SELECT of a client, which may be nil.
func (s *Store) snapshot(ctx context.Context, id mailbox.ID, client *clientSelect) (*mailstore.Snapshot, error) {
	b, err := s.box(ctx, id, "read mailbox")
	if err != nil {
		return nil, err
	}
	snapshot, err := b.source.snapshot(ctx, client)
	if err != nil {
		return nil, s.mirrorIfUnnumbered(b, err)
	}
	snapshot.RecentFrom = b.recent(snapshot.Counts.UIDNext)
	if err := s.completeCounts(ctx, id, b, &snapshot.Counts); err != nil {
		return nil, err
	}
	return snapshot, nil
}

// completeCounts asks for the counts that a nativeSource lacks, unless id shows that the caller is a
// tracker of package imapserver, which does not need them.
func (s *Store) completeCounts(ctx context.Context, id mailbox.ID, b *box, counts *mailbox.Counts) error {
	n, native := b.source.(*nativeSource)
	if !native || id == b.trackedID {
		return nil
	}
	err := b.session.Run(ctx, b.want(true).need(), func(c *imapclient.Conn) error { return n.askCounts(ctx, c, counts) })
	return Fault("count messages", err, false)
}

// mirrorIfUnnumbered returns err, unless it says that b has never had mod-sequences. It then gives the
// mailbox a mirror, and returns an error after which SELECT finds the mailbox again. There is no
// event, because the sessions on other nodes have mirrors already.
func (s *Store) mirrorIfUnnumbered(b *box, err error) error {
	if !errors.Is(err, errUnnumbered) {
		return err
	}
	status := *b.status.Load()
	status.HighestModSeq = 0
	if s.dropKnown(b) {
		s.learn(b.session, b.name, &status)
	}
	return &mailbox.Error{Kind: mailbox.NonExistent, Op: "read mailbox", Err: errUnnumbered}
}

// dropKnown removes b from the store. It returns false if b was removed or replaced before.
func (s *Store) dropKnown(b *box) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := b.session.boxes[b.name] == b
	if known {
		s.drop(b)
	}
	return known
}

// ChangesSince implements mailstore.Mailboxes.
func (s *Store) ChangesSince(ctx context.Context, id mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, bool, error) {
	return s.changesSince(ctx, id, since, nil)
}

// changesSince is ChangesSince for the SELECT of a client, which may be nil.
func (s *Store) changesSince(ctx context.Context, id mailbox.ID, since mailbox.ModSeq, client *clientSelect) (*mailbox.Change, bool, error) {
	b, err := s.box(ctx, id, "read changes")
	if err != nil {
		return nil, false, err
	}
	change, ok, err := b.source.changesSince(ctx, since, client)
	if ok && err == nil {
		err = s.completeCounts(ctx, id, b, &change.Counts)
	}
	if err != nil {
		return nil, false, s.mirrorIfUnnumbered(b, err)
	}
	return change, ok, nil
}

// ClaimRecent implements mailstore.Mailboxes.
func (s *Store) ClaimRecent(ctx context.Context, id mailbox.ID, upTo imap.UID) (imap.UID, error) {
	b, err := s.box(ctx, id, "claim recent messages")
	if err != nil {
		return upTo, err
	}
	return b.claimRecent(upTo), nil
}

// listed reports whether the server lists a selectable mailbox of this name. If the server has
// refused a command without a reason, this shows whether the mailbox was deleted or is only
// unavailable.
func listed(ctx context.Context, c *imapclient.Conn, name string) (bool, error) {
	entries, err := entriesNamed(ctx, c, name)
	return slices.ContainsFunc(entries, isSelectable), err
}

// entriesNamed returns the server's LIST responses for exactly this name, which may contain wildcards.
func entriesNamed(ctx context.Context, c *imapclient.Conn, name string) ([]imapclient.Entry, error) {
	list := imapclient.List{Patterns: []string{name}}
	if err := c.Do(ctx, &list); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list.Entries, func(e imapclient.Entry) bool { return !imapclient.SameName(e.Name, name) }), nil
}

func isSelectable(e imapclient.Entry) bool { return e.Selectable() }
