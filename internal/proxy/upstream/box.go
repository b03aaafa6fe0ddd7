package upstream

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

// A box is a mailbox as one session knows it.
type box struct {
	Box // identifies the mailbox in its Changes; Line is 0 if the mailbox's watcher numbers them
	// trackedID stands for ID between trackers and the store. It differs in each running session, so no
	// tracker applies a Change that another credential or node has found.
	trackedID   mailbox.ID
	session     *session
	name        string // on the server
	uidValidity uint32
	// onlyName marks a box that belongs to one command, and has no source; see remote.Destination and openAndList.
	onlyName bool
	source   changeSource
	status   atomic.Pointer[imapclient.StatusData] // the server's latest STATUS
	// writes means that the latest client has opened the mailbox by SELECT. Then commands that open it
	// again use SELECT too, so that the client's next STORE need not.
	writes       atomic.Bool
	isCandidate  atomic.Bool                    // its changes stand for this node in the election
	isPublisher  atomic.Bool                    // see Store.electPublisher
	endIsKnown   atomic.Bool                    // its deletion, renaming or replacement needs no public event
	lastHint     atomic.Pointer[mailbox.Change] // that the session itself has sent
	lastAppend   atomic.Pointer[appendReport]   // until its client has taken it
	generation   atomic.Uint64                  // see contentKey
	lastResync   *lastResync                    // nil while the watcher is needed; guarded by Store.mu
	firstListing *firstListing                  // for the next watcher; may be nil; guarded by Store.mu
	held         bool                           // a subscriber has named it; guarded by Store.mu

	mu      sync.Mutex
	watcher *mailboxWatcher // not nil while the mailbox is watched
	// recentFrom is the first message that is recent and that no client has claimed; 0: unknown.
	recentFrom imap.UID
	recentTo   imap.UID // the server has given this session the recent messages below it
	rights     *rights  // nil until a client has opened the mailbox by SELECT
}

// serverNumbersChanges reports whether the mod-sequences are the server's. Otherwise the watcher's mirror numbers the
// changes.
func (b *box) serverNumbersChanges() bool { return b.Line != 0 }

// maxMessages returns the largest number of messages that a mailbox may have, so that a server
// cannot fill this node's memory. One range of UIDs can stand for billions of messages, so the
// limit applies to messages and not to ranges.
func (b *box) maxMessages() uint32 {
	return uint32(b.session.server.o.Dialer.CurrentLimits().Memory / mirror.EntrySize)
}

// A changeSource answers trackers' questions about the changes of one mailbox. With a nativeSource
// the server numbers the changes, and with a mirrorSource the mailbox's watcher.
type changeSource interface {
	// snapshot and changesSince work like Snapshot and ChangesSince of mailstore.Mailboxes. client is nil
	// unless they serve the SELECT of a client.
	snapshot(ctx context.Context, client *clientSelect) (*mailstore.Snapshot, error)
	changesSince(ctx context.Context, since mailbox.ModSeq, client *clientSelect) (*mailbox.Change, bool, error)
	// page works like Page of mailstore.Messages, but reads only flags.
	page(ctx context.Context, uids imap.UIDSet, limit int, p *mailstore.Page) error
	// applyEffect turns the effect of a client's command into a Change for everybody. It returns
	// nil if that is impossible without asking the server. The result news is false if the
	// watcher publishes the Change, or has done so.
	applyEffect(effect *mailbox.Change) (c *mailbox.Change, news bool)
	// newSyncer returns the syncer for a new watcher.
	newSyncer() syncer
}

// A refreshScope says which changes a syncer must find.
type refreshScope int

const (
	reportedChanges refreshScope = iota
	allChanges                   // reported or not
)

// A syncer finds the changes of one mailbox on its watcher's connection. Only the watcher's
// goroutine calls its methods, except for the method at.
type syncer interface {
	// begin selects the mailbox on c and returns the changes since the last call of begin or
	// refresh, or nil if there are none. The first call returns nil. The watcher calls begin
	// whenever update may have missed responses.
	begin(ctx context.Context, c *imapclient.Conn) (*mailbox.Change, error)
	// update handles an unsolicited response. It is called while begin or refresh runs or the
	// watcher waits, and must not use the connection. It reports whether refresh should be called.
	update(u imapclient.Update) bool
	// refresh returns the changes that the server has reported, or nil if there are none. It must also
	// find the changes of messages that clients have just written through Starling.
	refresh(ctx context.Context, c *imapclient.Conn, scope refreshScope, written imap.UIDSet) (*mailbox.Change, error)
	// at returns the progress up to which begin and refresh have found all changes. Its mod-sequence
	// is 0 until begin has succeeded. Any goroutine may call at.
	at() progress
}

// boxID returns the ID of a mailbox, which is the same on all nodes. It is derived from the
// server's own mailbox ID if there is one, since the server's ID survives a rename.
func boxID(server, user, objectID, name string, uidValidity uint32) mailbox.ID {
	what := []string{"starling upstream box", server, user}
	if objectID != "" {
		what = append(what, "id", objectID)
	} else {
		what = append(what, "name", name, strconv.FormatUint(uint64(uidValidity), 10))
	}
	return mailbox.ID(hash(what...))
}

// boxID returns the ID of the mailbox with this name and status.
func (sess *session) boxID(name string, st *imapclient.StatusData) mailbox.ID {
	return boxID(sess.server.o.Name, sess.Name(), st.MailboxID, name, st.UIDValidity)
}

// box returns the mailbox with this ID in the session that ctx names, or the one with this trackedID.
func (s *Store) box(ctx context.Context, id mailbox.ID, op string) (*box, error) {
	credential := mailbox.CredentialOf(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.tracked[id]; b != nil {
		return b, nil
	}
	for _, b := range s.boxes[id] {
		if b.session.belongsTo(credential) {
			return b, nil
		}
	}
	if credential == nil {
		return nil, unavailable(errNoCredential)
	}
	if cr, ok := credential.(*connpool.Credential); s.closed || ok && !cr.Valid() {
		return nil, unavailable(connpool.ErrClosed)
	}
	return nil, errNoBox(op)
}

// ForMailbox returns a context for work on a mailbox that belongs to no client, such as describing an
// event. It names the credential of a session that has seen the mailbox: the latest login may have other
// rights, or other mail. The result ok is false if no session may be used.
func (s *Store) ForMailbox(ctx context.Context, id mailbox.ID) (_ context.Context, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	boxes := s.boxes[id]
	if len(boxes) == 0 {
		return ctx, false
	}
	return mailbox.WithCredential(ctx, boxes[len(boxes)-1].session.Credential), true
}

// isCurrent reports whether the store still has b, and has not replaced it.
func (s *Store) isCurrent(b *box) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tracked[b.trackedID] == b
}

// currentWatcher returns the mailbox's watcher, or nil if it is not watched.
func (b *box) currentWatcher() *mailboxWatcher {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.watcher
}

// knownBoxes returns the mailboxes that the session knows so far. The keys are the
// names on the server.
func (s *Store) knownBoxes(sess *session) map[string]*box {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(sess.boxes)
}

// knownBox returns the mailbox with this name on the server, or nil.
func (s *Store) knownBox(sess *session, name string) *box {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sess.boxes[name]
}

// knownTree is knownBoxes for root and the mailboxes below it.
func (s *Store) knownTree(sess *session, root string) map[string]*box {
	s.mu.Lock()
	defer s.mu.Unlock()
	tree := make(map[string]*box)
	for name, b := range sess.boxes {
		if sess.isInTree(name, root) {
			tree[name] = b
		}
	}
	return tree
}

// learn records the status of a mailbox and returns the mailbox, or nil if the session has ended. If
// the status shows that a known mailbox was renamed or replaced, learn publishes an event.
func (s *Store) learn(sess *session, name string, st *imapclient.StatusData) *box {
	id := sess.boxID(name, st)
	trackedID := sess.trackedID(id)
	var afterwards []func()
	defer func() {
		for _, publish := range afterwards {
			publish()
		}
	}()
	report := func(b *box, e mailbox.Event) { afterwards = append(afterwards, func() { s.publishEnd(b, e) }) }
	s.mu.Lock()
	defer s.mu.Unlock()
	if sess.boxes == nil {
		return nil
	}
	named, same := sess.boxes[name], s.tracked[trackedID]
	if same != nil && same == named && same.uidValidity == st.UIDValidity {
		same.status.Store(st)
		same.endIsKnown.Store(false)
		return same
	}
	switch {
	case same != nil && same.uidValidity != st.UIDValidity:
		report(same, same.event(mailbox.EventUIDValidityChanged))
	case same != nil:
		e := same.event(mailbox.EventRenamed)
		e.OldName, e.Name = e.Name, toLocalName(name, sess.delimiter)
		report(same, e)
	}
	if named != nil && named != same {
		s.drop(named)
		report(named, named.event(mailbox.EventUIDValidityChanged))
	}
	b := &box{ID: id, Account: sess.id, trackedID: trackedID, session: sess, name: name, uidValidity: st.UIDValidity}
	b.status.Store(st)
	b.generation.Store(rand.Uint64())
	if same != nil {
		s.drop(same)
	}
	if sess.qresync && st.HighestModSeq > 0 { // the server numbers the changes
		b.source = newNative(s, b)
	} else {
		b.source = &mirrorSource{store: s, box: b}
	}
	sess.boxes[name], s.tracked[trackedID] = b, b
	s.boxes[id] = append(s.boxes[id], b)
	s.adjustWatcher(b)
	return b
}

// drop removes a mailbox from the store and stops its watcher. mu is held.
func (s *Store) drop(b *box) {
	if s.tracked[b.trackedID] == b {
		delete(s.tracked, b.trackedID)
	}
	s.boxes[b.ID] = slices.DeleteFunc(s.boxes[b.ID], func(other *box) bool { return other == b })
	if len(s.boxes[b.ID]) == 0 {
		delete(s.boxes, b.ID)
	}
	if b.session.boxes[b.name] == b {
		delete(b.session.boxes, b.name)
	}
	s.adjustWatcher(b)
}

// forget removes a mailbox that was deleted, or whose UIDs have become invalid, and publishes an
// event of the given kind. It does nothing if b was removed or replaced before.
func (s *Store) forget(b *box, kind mailbox.EventKind) {
	s.mu.Lock()
	known := s.tracked[b.trackedID] == b
	if known {
		s.drop(b)
	}
	s.mu.Unlock()
	if known {
		s.publishEnd(b, b.event(kind))
	}
}

// event returns an event about the mailbox under its current name.
func (b *box) event(kind mailbox.EventKind) mailbox.Event {
	return mailbox.Event{Kind: kind, Account: b.Account, Mailbox: b.ID, Name: toLocalName(b.name, b.session.delimiter)}
}

// A wantedMailbox is the mailbox that a connection must have selected for a command.
type wantedMailbox struct {
	name string
	// uidValidity distinguishes the mailbox from an earlier one with the same name. If it is 0, it is not
	// known, and the caller must select the mailbox again.
	uidValidity uint32
	readOnly    bool // EXAMINE is enough
}

// want returns b as a wanted mailbox.
func (b *box) want(readOnly bool) wantedMailbox {
	return wantedMailbox{name: b.name, uidValidity: b.uidValidity, readOnly: readOnly}
}

// suits reports whether a connection with this selected mailbox has the wanted one.
func (w wantedMailbox) suits(s imapclient.Selected) bool {
	sameMailbox := w.name != "" && s.Name == w.name && (w.uidValidity == 0 || s.UIDValidity == w.uidValidity)
	return sameMailbox && (w.readOnly || !s.ReadOnly)
}

// need returns the request for a connection that has the mailbox selected, if possible.
func (w wantedMailbox) need() connpool.Need {
	need := connpool.Need{Mailbox: w.name}
	if w.uidValidity != 0 {
		need.Near = w.name
	}
	return need
}

// A selectMode chooses between SELECT and EXAMINE, like imapclient.Select.ReadOnly.
type selectMode bool

const (
	selectWritable selectMode = false
	selectReadOnly selectMode = true
)

// selectBox selects the mailbox on c, unless c has it selected already. If the mailbox was deleted
// or replaced, selectBox publishes an event. The result before is true if c had the mailbox
// selected already. The caller may then have to send a NOOP, so that the server reports the latest
// changes on c.
func (s *Store) selectBox(ctx context.Context, b *box, c *imapclient.Conn, mode selectMode) (before bool, err error) {
	b.noteUse(c)
	if w := b.want(mode == selectReadOnly); w.suits(c.Selected()) {
		return true, nil
	}
	return false, s.reselectBox(ctx, b, c, mode)
}

// reselectBox is selectBox, but always sends the command.
func (s *Store) reselectBox(ctx context.Context, b *box, c *imapclient.Conn, mode selectMode) error {
	sel := imapclient.Select{Mailbox: b.name, ReadOnly: mode == selectReadOnly}
	err := c.Do(ctx, &sel)
	if err == nil && sel.UIDValidity != b.uidValidity && !b.onlyName {
		err = ErrUIDValidity
	}
	return b.fault(s, "select mailbox", err)
}

// fault returns the error for the caller of op. If err means that the mailbox was deleted or
// replaced, fault also reports this to the host.
func (b *box) fault(h host, op string, err error) error {
	if isReplaced(err) {
		h.gone(b, mailbox.EventUIDValidityChanged)
		return &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Err: err}
	}
	err = boxFault(op, b.name, err)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		h.gone(b, mailbox.EventDeleted)
	}
	return err
}

// isReplaced reports whether err means that the node's data of a mailbox are no longer valid.
func isReplaced(err error) bool {
	return errors.Is(err, ErrUIDValidity) || errors.Is(err, ErrBackwards) || errors.Is(err, ErrNoModSeq)
}

// gone implements host. It removes a mailbox that was not found, or whose UIDs have become invalid,
// and publishes an event of the given kind. But if the server has mailbox IDs, a mailbox that was
// not found may have been renamed, and its sessions can go on. So gone first searches for it under
// other names.
func (s *Store) gone(b *box, kind mailbox.EventKind) {
	sess := b.session
	if kind != mailbox.EventDeleted || sess.namesOnly {
		s.forget(b, kind)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.tracked[b.trackedID] != b || slices.Contains(sess.missing, b) {
		return
	}
	sess.missing = append(sess.missing, b)
	if !sess.searching {
		sess.searching = true
		s.watchers.Go(func() { s.findMissing(sess) })
	}
}

// findMissing searches for the account's missing mailboxes under other names, until no more are
// reported as missing. List records renamed mailboxes under their new names, and forget then
// ignores the old ones. The other missing mailboxes count as deleted.
func (s *Store) findMissing(sess *session) {
	for {
		s.mu.Lock()
		lost := slices.DeleteFunc(sess.missing, func(b *box) bool { return s.tracked[b.trackedID] != b })
		sess.missing, sess.searching = nil, len(lost) > 0
		s.mu.Unlock()
		if len(lost) == 0 {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout)
		_, _ = s.List(mailbox.WithCredential(ctx, sess.Credential), sess.id) // if it fails, the clients end
		cancel()
		for _, b := range lost {
			s.forget(b, mailbox.EventDeleted)
		}
	}
}
