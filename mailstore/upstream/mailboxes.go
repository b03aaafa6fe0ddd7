package upstream

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// statusItems returns the STATUS items to ask for: those that determine a mailbox's ID, and the
// counts.
func (acc *session) statusItems() conn.StatusItems {
	items := conn.StatusMessages | conn.StatusUIDNext | conn.StatusUIDValidity | conn.StatusUnseen
	if !acc.noSizes && acc.can(imap.CapStatusSize) {
		items |= conn.StatusSize
	}
	if !acc.noSizes && acc.can(imap.CapIMAP4rev2) {
		items |= conn.StatusDeleted
	}
	if acc.can(imap.CapCondStore) {
		items |= conn.StatusHighestModSeq
	}
	if !acc.namesOnly && acc.can(imap.CapObjectID) {
		items |= conn.StatusMailboxID
	}
	return items
}

// info returns the mailstore.Info of a mailbox with this status.
func (acc *session) info(b *box, st *conn.StatusData) mailstore.Info {
	_, native := b.source.(*nativeSource)
	return mailstore.Info{
		ID:          b.ID,
		Account:     acc.id,
		Name:        swapDelimiters(b.name, acc.delimiter),
		UIDValidity: st.UIDValidity,
		ModSeq:      max(st.HighestModSeq, 1),
		RecentFrom:  b.recent(st.UIDNext),
		NoModSeqs:   acc.qresync && !native,
		Counts: mailbox.Counts{
			Messages: st.Messages,
			Unseen:   st.Unseen,
			Deleted:  st.Deleted,
			Size:     st.Size,
			UIDNext:  st.UIDNext,
		},
	}
}

// Size returns the octets of a mailbox's messages. For that, a server may have to read them all.
func (r remote) Size(ctx context.Context, id mailbox.ID) (int64, error) {
	const op = "find size of mailbox"
	ctx = r.context(ctx)
	b, err := r.store.box(ctx, id, op)
	if err != nil {
		return 0, err
	}
	var st conn.Status
	const repeat = true
	err = b.account.Run(ctx, pool.Want{}, repeat, func(c *conn.Conn) error {
		st = conn.Status{Mailbox: b.name, Items: conn.StatusSize}
		return c.Do(ctx, append(unselect(c, b.name), &st)...)
	})
	return st.Data.Size, boxFault(op, b.name, err)
}

// statusByExamine completes a STATUS that has no UIDVALIDITY, or 0, with the answer to EXAMINE.
func statusByExamine(ctx context.Context, c *conn.Conn, st *conn.Status) error {
	sel := conn.Select{Mailbox: st.Mailbox, ReadOnly: true}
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
	return s.lookup(ctx, account, name, nil)
}

// Limits for repeating STATUS while a mailbox is being created. The delays add up to 630 ms.
const (
	maxStatusAttempts = 7
	firstStatusDelay  = 10 * time.Millisecond
	maxStatusDelay    = 320 * time.Millisecond
)

// statusAndOpen sends STATUS for the mailbox with this name on the server. If open is not nil, its
// commands follow in the same write. Their results are in open, unless the connection fails.
func (a *session) statusAndOpen(ctx context.Context, c *conn.Conn, name string, open *opening) (conn.Status, error) {
	status := conn.Status{Mailbox: name, Items: a.statusItems()}
	cmds := append(unselect(c, name), &status)
	if open != nil {
		cmds = append(cmds, open.commands(name)...)
	}
	err := c.Do(ctx, cmds...)
	if c.Err() != nil {
		return status, err
	}
	return status, status.Err
}

// lookup is Lookup. If open is not nil, it also opens the mailbox for a client, in the same write.
func (s *Store) lookup(ctx context.Context, account mailbox.AccountID, name string, open *opening) (mailstore.Info, error) {
	const op = "find mailbox"
	acc := s.session(ctx, account)
	if acc == nil {
		return mailstore.Info{}, s.noUser(ctx, op)
	}
	if err := mailbox.CheckName(name); err != nil {
		return mailstore.Info{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Err: err}
	}
	name, err := acc.shownName(ctx, name)
	if err != nil {
		return mailstore.Info{}, err
	}
	before := s.knownBoxes(acc)[acc.serverName(name)]
	var st conn.Status
	const repeat = true
	var want pool.Want
	if open != nil {
		want.Mailbox = acc.serverName(name)
	}
	err = acc.Run(ctx, want, repeat, func(c *conn.Conn) (err error) {
		st, err = acc.statusWithValidity(ctx, c, acc.serverName(name), before != nil, open)
		if unexplained(err) && !isInbox(name) {
			if there, err := listed(ctx, c, st.Mailbox); err == nil && !there {
				return errNoBox(op)
			}
		}
		return err
	})
	err = boxFault(op, name, err)
	if err != nil {
		missing := mailbox.KindOf(err) == mailbox.NonExistent
		if missing && isBelowInbox(name) && acc.inboxNames.Load() == nil {
			// The list shows whether the server spells INBOX in another way.
			_, err := s.Names(ctx, account)
			if err == nil && acc.serverName(name) != st.Mailbox {
				return s.lookup(ctx, account, name, open)
			}
		}
		if missing && before != nil {
			s.gone(before, mailbox.EventDeleted)
		}
		return mailstore.Info{}, err
	}
	b := s.learn(acc, st.Mailbox, &st.Data)
	if b == nil {
		return mailstore.Info{}, s.noUser(ctx, op)
	}
	if open != nil {
		b.opened(open)
	}
	// If no connection watches this mailbox, or the watcher has not noticed the latest changes, some
	// changes are unknown. Find them now, because a client may be about to select the mailbox.
	if b.isPolled() || b.mirrorLacks(&st.Data) {
		b.resync(ctx, nil)
	}
	return acc.info(b, &st.Data), nil
}

// statusWithValidity is statusAndOpen, with further commands if the server's first answer has no
// usable UIDVALIDITY. existed says that this node has seen the mailbox before.
func (acc *session) statusWithValidity(
	ctx context.Context, c *conn.Conn, serverName string, existed bool, open *opening,
) (st conn.Status, err error) {
	for attempt := 1; ; attempt++ {
		st, err = acc.statusAndOpen(ctx, c, serverName, open)
		// Dovecot sends the UIDVALIDITY 0 while another connection creates the mailbox.
		beingCreated := err == nil && !existed && st.Data.UIDValidity == 0 && st.Data.Messages == 0
		if !beingCreated || attempt == maxStatusAttempts {
			break
		}
		// If ctx ends, the next command returns its error.
		_ = pause.Sleep(ctx, backoff.Delay(firstStatusDelay, maxStatusDelay, attempt))
	}
	if err == nil && st.Data.UIDValidity == 0 {
		err = statusByExamine(ctx, c, &st)
	}
	if err == nil && open != nil && !acc.qresync {
		err = fixValidity(ctx, c, &st, open.sel)
	}
	return st, err
}

// fixValidity makes the UIDVALIDITY in st last, for a mailbox that a client has opened by sel. Until a
// mailbox has had a message or a SELECT, Courier answers with the current time instead. SELECT
// changes nothing else in an empty mailbox.
func fixValidity(ctx context.Context, c *conn.Conn, st *conn.Status, sel *conn.Select) error {
	if sel.Err != nil || st.Data.Messages > 0 || st.Data.UIDNext > 1 {
		return nil
	}
	if sel.ReadOnly {
		// A connection that stayed after SELECT would take \Recent from new messages.
		sel = &conn.Select{Mailbox: st.Mailbox}
		if err := c.Do(ctx, sel, &conn.Select{Mailbox: st.Mailbox, ReadOnly: true}); err != nil {
			return conn.IgnoreRefusal(err)
		}
	}
	if !sel.NoUIDValidity {
		st.Data.UIDValidity = sel.UIDValidity
	}
	return nil
}

// unselect returns the commands to send before STATUS of these mailboxes. RFC 9051 §6.3.11 defines
// STATUS only for mailboxes that are not selected: for a selected one some servers, such as Dovecot,
// answer with the state that they last reported on c. Without UNSELECT, c selects the mailbox again.
// Dovecot needs three times as long for that if the mailbox is a Maildir.
func unselect(c *conn.Conn, names ...string) []conn.Command {
	s := c.Selected()
	switch {
	case s.Name == "" || !slices.Contains(names, s.Name):
		return nil
	case c.Caps().Has(imap.CapUnselect):
		return []conn.Command{&conn.Unselect{}}
	}
	return []conn.Command{&conn.Select{Mailbox: s.Name, ReadOnly: true}}
}

// Snapshot implements mailstore.Mailboxes.
func (s *Store) Snapshot(ctx context.Context, id mailbox.ID) (*mailstore.Snapshot, error) {
	b, err := s.box(ctx, id, "read mailbox")
	if err != nil {
		return nil, err
	}
	snapshot, err := b.source.snapshot(ctx)
	if err == nil {
		snapshot.RecentFrom = b.recent(snapshot.Counts.UIDNext)
	}
	return snapshot, s.mirrorIfUnnumbered(b, err)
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
		s.learn(b.account, b.name, &status)
	}
	return &mailbox.Error{Kind: mailbox.NonExistent, Op: "read mailbox", Err: errUnnumbered}
}

// dropKnown removes b from the store. It returns false if b was removed or replaced before.
func (s *Store) dropKnown(b *box) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := b.account.boxes[b.name] == b
	if known {
		s.drop(b)
	}
	return known
}

// ChangesSince implements mailstore.Mailboxes.
func (s *Store) ChangesSince(ctx context.Context, id mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, bool, error) {
	b, err := s.box(ctx, id, "read changes")
	if err != nil {
		return nil, false, err
	}
	change, ok, err := b.source.changesSince(ctx, since)
	return change, ok, s.mirrorIfUnnumbered(b, err)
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
func listed(ctx context.Context, c *conn.Conn, name string) (bool, error) {
	list := conn.List{Patterns: []string{name}}
	if err := c.Do(ctx, &list); err != nil {
		return false, err
	}
	return slices.ContainsFunc(list.Entries, func(e conn.Entry) bool {
		return conn.SameName(e.Name, name) && e.Selectable()
	}), nil
}

// changeNames runs commands that create, rename, delete or subscribe mailboxes.
func (acc *session) changeNames(ctx context.Context, op string, how repetition, cmds func(*conn.Conn) []conn.Command) error {
	return acc.write(ctx, writeRequest{
		op:         op,
		repetition: how,
		prepare:    func(l *pool.Lease) (bool, error) { return l.Used, nil },
		run: func(c *conn.Conn) error {
			list := cmds(c)
			doUnselected(ctx, c, "", list...)
			return conn.FirstError(list...)
		},
	})
}

// Create implements mailstore.Mailboxes. If the server accepts CREATE, but then gives no status of
// the mailbox, the result has no ID. A delimiter at the end of the name reaches the server: with mbox
// files, only such a name can have children (RFC 9051 §6.3.4).
func (s *Store) Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (mailstore.Info, error) {
	const op = "create mailbox"
	acc := s.session(ctx, account)
	if acc == nil {
		return mailstore.Info{}, s.noUser(ctx, op)
	}
	name, forChildren := strings.CutSuffix(name, mailbox.Delimiter)
	if err := mailbox.CheckName(name); err != nil {
		return mailstore.Info{}, err
	}
	name, err := acc.shownName(ctx, name)
	if err != nil {
		return mailstore.Info{}, err
	}
	create := conn.Create{Mailbox: acc.serverName(name), Use: use}
	st := conn.Status{Mailbox: create.Mailbox, Items: acc.statusItems()}
	sent := false
	err = acc.changeNames(ctx, op, atMostOnce, func(c *conn.Conn) []conn.Command {
		sent = true
		// Courier, whose delimiter is always ".", would end the connection.
		takesHint := acc.delimiter == mailbox.Delimiter || c.IsDovecot()
		if forChildren && takesHint && name != mailbox.Inbox {
			create.Mailbox = st.Mailbox + acc.delimiter
		}
		return []conn.Command{&create, &st}
	})
	if err == nil && st.Data.UIDValidity == 0 {
		const repeat = true
		err = acc.Run(ctx, pool.Want{}, repeat, func(c *conn.Conn) error {
			return conn.IgnoreRefusal(statusByExamine(ctx, c, &st))
		})
		err = Fault(op, err, false)
	}
	switch {
	case err == nil && name == mailbox.Inbox: // Dovecot accepts it as long as INBOX has no folder
		return mailstore.Info{}, &mailbox.Error{Kind: mailbox.AlreadyExists, Op: op} // RFC 9051 §6.3.4
	case err == nil && st.Data.UIDValidity != 0:
	case sent && create.Err == nil: // created, but without a status
		return mailstore.Info{Account: account, Name: name}, nil
	case mailbox.KindOf(err) == mailbox.Cannot && st.Data.UIDValidity != 0:
		// The server has refused CREATE without a reason, but STATUS has found the mailbox.
		return mailstore.Info{}, withKind(err, mailbox.AlreadyExists)
	default:
		return mailstore.Info{}, err
	}
	b := s.learn(acc, st.Mailbox, &st.Data)
	if b == nil {
		return mailstore.Info{}, s.noUser(ctx, op)
	}
	s.publish([]mailbox.Event{b.event(mailbox.EventCreated)})
	info := acc.info(b, &st.Data)
	info.SpecialUse = use
	return info, nil
}

// Delete implements mailstore.Mailboxes. The server decides what happens to the mailboxes below the
// deleted one.
func (s *Store) Delete(ctx context.Context, account mailbox.AccountID, name string) error {
	const op = "delete mailbox"
	acc := s.session(ctx, account)
	if acc == nil {
		return s.noUser(ctx, op)
	}
	if name == mailbox.Inbox {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "INBOX cannot be deleted"}
	}
	// Lookup records the mailbox's ID, which the event about the deletion needs: sessions on other
	// nodes know the mailbox only by its ID.
	info, lookupErr := s.Lookup(ctx, account, name)
	switch {
	case lookupErr == nil:
		name = info.Name
	case mailbox.CheckName(name) != nil:
		return lookupErr
	case mailbox.KindOf(lookupErr) == mailbox.Unavailable && !unexplained(lookupErr):
		return lookupErr
	}
	// An empty folder with \Noselect has no status, so the server decides whether the name exists.
	b := s.knownBoxes(acc)[acc.serverName(name)]
	err := acc.changeNames(ctx, op, atMostOnce, func(*conn.Conn) []conn.Command {
		return []conn.Command{&conn.Delete{Mailbox: acc.serverName(name)}}
	})
	if lookupErr != nil && unexplained(err) {
		return lookupErr
	}
	if b != nil && (err == nil || mailbox.KindOf(err) == mailbox.NonExistent) {
		s.forget(b, mailbox.EventDeleted)
	}
	return err
}

// Rename implements mailstore.Mailboxes. The mailbox keeps its ID only if the server has mailbox
// IDs (RFC 8474); otherwise sessions of renamed mailboxes end. Renaming INBOX moves its messages.
func (s *Store) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	const op = "rename mailbox"
	acc := s.session(ctx, account)
	if acc == nil {
		return s.noUser(ctx, op)
	}
	if err := mailbox.CheckName(to); err != nil {
		return err
	}
	from, err := acc.shownName(ctx, from)
	if err != nil {
		return err
	}
	to, err = acc.shownName(ctx, to)
	if err != nil {
		return err
	}
	// List records the mailboxes below the renamed one, since sessions on other nodes may have
	// selected them.
	if _, err := s.List(ctx, account); err != nil {
		return err
	}
	before := s.knownBoxes(acc)
	old := acc.serverName(from)
	err = acc.changeNames(ctx, op, atMostOnce, func(c *conn.Conn) []conn.Command {
		rename := &conn.Rename{From: old, To: acc.serverName(to)}
		if from == mailbox.Inbox && c.IsCyrus() { // Cyrus 3.6 crashes unless INBOX is selected
			return []conn.Command{&conn.Select{Mailbox: mailbox.Inbox}, rename}
		}
		return []conn.Command{rename}
	})
	if err != nil {
		return err
	}
	// The server decides which mailboxes below the renamed one are renamed too, so list them again.
	// If that fails, the sessions of all these mailboxes end.
	exists := map[string]bool{}
	infos, _ := s.List(ctx, account)
	for _, info := range infos {
		exists[info.Name] = !info.ID.IsZero()
	}
	oldIDs := map[mailbox.ID]bool{}
	for name, b := range before {
		oldIDs[b.ID] = true
		below := acc.delimiter != "" && strings.HasPrefix(name, old+acc.delimiter)
		affected := name == old || below
		if affected && name != mailbox.Inbox && !exists[swapDelimiters(name, acc.delimiter)] {
			s.forget(b, mailbox.EventDeleted)
		}
	}
	for _, info := range infos {
		if info.UIDValidity != 0 && !oldIDs[info.ID] {
			s.publish([]mailbox.Event{{Kind: mailbox.EventCreated, Account: account, Mailbox: info.ID, Name: info.Name}})
		}
	}
	if b := s.knownBoxes(acc)[old]; b != nil && from == mailbox.Inbox {
		s.resyncAfterWrite(ctx, b, imap.UIDSet{{Start: 1, Stop: math.MaxUint32}})
	}
	return nil
}

// Subscribe implements mailstore.Mailboxes.
func (s *Store) Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error {
	const op = "subscribe"
	acc := s.session(ctx, account)
	if acc == nil {
		return s.noUser(ctx, op)
	}
	name, err := acc.shownName(ctx, name)
	if err != nil {
		return err
	}
	err = acc.changeNames(ctx, op, repeatable, func(*conn.Conn) []conn.Command {
		return []conn.Command{&conn.Subscribe{Mailbox: acc.serverName(name), Off: !on}}
	})
	if err != nil {
		return err
	}
	e := mailbox.Event{Kind: mailbox.EventSubscribed, Account: account, Name: name}
	if !on {
		e.Kind = mailbox.EventUnsubscribed
	}
	s.publish([]mailbox.Event{e})
	return nil
}
