package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Values of MailWork.Parallel.
const (
	defaultParallel = 16
	maxParallel     = 256
)

func (w MailWork) each(ctx context.Context, s *Service, report func(MailReport)) error {
	if err := w.check(); err != nil {
		return err
	}
	if w.Backup != "" {
		if err := w.checkNoMigration(ctx, s, w.User); err != nil {
			return err
		}
		return s.restoreFromBackup(ctx, w, report)
	}
	store := s.Store
	if w.ofDeleted() {
		store = keptMail{store}
	}
	if s.ParseKeys == nil {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "find mail", Text: "there is no search here"}
	}
	query, err := s.ParseKeys(w.Keys, store)
	if err != nil {
		return err
	}
	if err := s.refuseBridged("find the user's mail", "has the mail", w.User); err != nil {
		return err
	}
	if w.User != "" && w.Do != MailSearch {
		if _, err := s.userByName(ctx, w.User); err != nil {
			return err
		}
	}
	users, err := s.users(ctx, listOfName(w.User))
	if err != nil {
		return err
	}
	report(MailReport{Users: len(users)})
	var mu sync.Mutex
	r := mailRun{MailWork: w, service: s, store: store, query: query, report: func(x MailReport) {
		mu.Lock()
		defer mu.Unlock()
		report(x)
	}}
	var workers errgroup.Group
	workers.SetLimit(cmp.Or(w.Parallel, defaultParallel))
	for _, u := range users {
		if ctx.Err() != nil {
			break
		}
		workers.Go(func() error {
			r.user(ctx, u)
			return nil
		})
	}
	workers.Wait()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case w.Mailbox != "" && !r.found.Load():
		return &mailbox.Error{Kind: mailbox.NonExistent, Op: "find mail", Text: "no such mailbox: " + w.Mailbox}
	}
	return nil
}

// A mailRun is a running MailWork. Several goroutines use it.
type mailRun struct {
	MailWork
	service *Service
	store   mailstore.Store
	query   MailQuery
	report  func(MailReport)
	found   atomic.Bool // some user has the selected mailbox

	purging sync.Once // precedes the first permanent deletion
}

// user works on the mail of one user.
func (r *mailRun) user(ctx context.Context, u mailbox.User) {
	began := time.Now()
	defer func() {
		r.report(MailReport{User: u.Name, UserDone: true})
		if r.Gentle {
			pause.Sleep(ctx, 9*time.Since(began))
		}
	}()
	boxes, err := r.store.List(ctx, u.Account)
	among := r.Among
	if err == nil && r.Lost {
		var losses Losses
		losses, err = FindLosses(ctx, r.store.(keptMail).Store, u.Account, boxes)
		among = losses.Lost
	}
	if err != nil {
		if ctx.Err() == nil && !r.mayIgnoreAccount(err) {
			r.report(MailReport{User: u.Name, Error: err.Error()})
		}
		return
	}
	to := destination{account: u.Account, name: mailbox.CanonicalName(r.To), create: r.Create || r.Do == MailRestore}
	for _, box := range boxes {
		if box.Name == to.name && !r.ofDeleted() {
			to.id = box.ID
		}
	}
	for _, box := range boxes {
		if box.ID.IsZero() || box.ID == to.id && !r.ofDeleted() || !r.selects(box) {
			continue
		}
		r.found.Store(true)
		if among != nil && len(among[box.ID]) == 0 {
			continue
		}
		if r.Do == MailRestore && r.To == "" {
			to = destination{account: u.Account, name: box.Name, create: true}
			to.isNamesake = !box.Deleted.IsZero() || box.IsReplaced()
		}
		err := r.mailbox(ctx, u.Name, box, &to, among[box.ID])
		if mailbox.KindOf(err) == mailbox.NonExistent {
			err = r.explainMissing(ctx, u.Account, box.ID, to, err)
		}
		if r.Gentle && hasCode(err, CodeMigrating) { // a later run does the work
			return
		}
		if err != nil && ctx.Err() == nil {
			r.report(MailReport{
				User:       u.Name,
				Mailbox:    box.Name,
				BoxID:      box.ID.String(),
				Error:      err.Error(),
				OverQuota:  mailbox.KindOf(err) == mailbox.OverQuota,
				NameShared: errors.Is(err, errNameShared),
			})
		}
	}
	if r.ofDeleted() && r.Mailbox != "" && !r.found.Load() { // the mailbox may exist without having deleted messages
		if _, err := r.store.Lookup(ctx, u.Account, mailbox.CanonicalName(r.Mailbox)); mailbox.KindOf(err) != mailbox.NonExistent {
			r.found.Store(true)
		}
	}
}

// mayIgnoreAccount reports whether err, from listing an account's mailboxes, only means that one of
// all users was removed meanwhile.
func (r *mailRun) mayIgnoreAccount(err error) bool {
	return r.User == "" && mailbox.KindOf(err) == mailbox.NonExistent
}

// explainMissing finds out what an error of kind NonExistent from the work on the mailbox source
// means. It returns nil if source was deleted meanwhile, because then no work is left.
func (r *mailRun) explainMissing(
	ctx context.Context, account mailbox.AccountID, source mailbox.ID, to destination, cause error,
) error {
	boxes, err := r.store.List(ctx, account)
	switch {
	case r.mayIgnoreAccount(err):
		return nil
	case err != nil:
		return err
	case !slices.ContainsFunc(boxes, func(box mailstore.Info) bool { return box.ID == source }):
		return nil
	case to.id.IsZero():
		return cause
	}
	text := "the mailbox " + to.name + " was deleted meanwhile"
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "find the destination", Text: text}
}

func (r *mailRun) selects(box mailstore.Info) bool {
	if r.Use != "" && !slices.Contains(box.SpecialUse, r.Use) {
		return false
	}
	if r.BoxID != "" && r.BoxID != box.ID.String() {
		return false
	}
	return r.Mailbox == "" || box.Name == mailbox.CanonicalName(r.Mailbox)
}

// mailbox works on one mailbox, and only on the messages among, unless that is nil.
func (r *mailRun) mailbox(ctx context.Context, user string, box mailstore.Info, to *destination, among imap.UIDSet) error {
	uids, unread := r.query(ctx, box)
	if r.Do == MailExpunge && r.Withdraw {
		left, err := halfWithdrawn(ctx, r.store, box)
		unread = errors.Join(unread, err)
		uids = uidset.Merge(slices.Concat(uids, left))
	}
	if among != nil {
		uids = uidset.Intersect(uids, among)
	}
	if r.ofDeleted() {
		selected, leftOut, err := r.selected(ctx, box.ID, uids)
		if err != nil {
			return errors.Join(unread, err)
		}
		uids = selected
		if leftOut > 0 {
			r.report(MailReport{User: user, Mailbox: box.Name, BoxID: box.ID.String(), LeftOut: leftOut})
		}
	}
	for chunk := range uidset.Chunks(uids, mailstore.ChunkSize) {
		x := MailReport{User: user, Mailbox: box.Name, BoxID: box.ID.String(), Count: int(uidset.Count(chunk))}
		var err error
		switch {
		case r.changes():
			x.Count, err = r.change(ctx, user, box.ID, chunk, to)
		case !r.Brief:
			x.Messages, err = r.describe(ctx, box.ID, chunk)
			x.Count = len(x.Messages)
		}
		if err != nil {
			return errors.Join(unread, err)
		}
		if x.Count > 0 {
			r.report(x)
		}
	}
	return unread
}

// change does the work on messages of one mailbox, and returns the number of changed messages.
func (r *mailRun) change(ctx context.Context, user string, box mailbox.ID, uids imap.UIDSet, to *destination) (int, error) {
	if err := r.checkNoMigration(ctx, r.service, user); err != nil {
		return 0, err
	}
	m := mailIn(r.store)
	var copied mailstore.Copied
	var err error
	switch r.Do {
	case MailFlag:
		return int(uidset.Count(uids)), m.ChangeFlags(ctx, box, uids, flags(r.Add), flags(r.Remove))
	case MailExpunge:
		do := expunge
		if r.Withdraw {
			do = withdraw
		}
		change, err := do(ctx, r.store, box, uids)
		if err != nil || change == nil {
			return 0, err
		}
		return int(uidset.Count(change.Expunged)), nil
	case MailPurge:
		kept := r.store.(keptMail)
		r.purging.Do(func() { setErasurePending(ctx, kept.Store, "pending") })
		return kept.DeleteKept(ctx, box, uids)
	}
	if err := to.find(ctx, r.store); err != nil {
		return 0, err
	}
	if to.isNamesake {
		if err := refuseNewReaders(ctx, r.store, to, nil); err != nil {
			return 0, err
		}
	}
	switch r.Do {
	case MailRestore:
		copied, err = r.store.(keptMail).RestoreKept(ctx, box, to.id, uids)
		if err == nil && r.Withdrawn {
			err = m.ChangeFlags(ctx, to.id, copied.Dest, mailbox.Flags{}, mailbox.NewFlags(withdrawn))
		}
	case MailMove:
		copied, err = r.store.Move(ctx, box, to.id, uids)
	default:
		copied, err = r.store.Copy(ctx, box, to.id, uids)
	}
	return int(uidset.Count(copied.Source)), err
}

// checkNoMigration returns an error if the work would change the copy that an unfinished migration makes
// of a backend's mail. The migration could then never finish, since a UID cannot be used twice.
func (w *MailWork) checkNoMigration(ctx context.Context, s *Service, user string) error {
	if s.RecordEffect == nil || user == "" || !w.changes() || w.Do == MailPurge {
		return nil
	}
	effect, err := ExplainMigration{User: user}.do(ctx, s)
	if err != nil || !effect.Unfinished || effect.Backend == "" {
		return err
	}
	return &CodedError{CodeMigrating, "not changed, because the migration of " + user + " is unfinished: repeat the command after it"}
}

// describe reads the data of messages for a report.
func (r *mailRun) describe(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (list []MailMessage, err error) {
	fields := mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldStructure
	if r.ofDeleted() {
		fields |= mailstore.FieldSaved | mailstore.FieldDeletedBy | mailstore.FieldIDs
	}
	var header message.SortData
	for row, err := range rowsOf(ctx, r.store, box, uids, fields) {
		if err != nil {
			return nil, err
		}
		x := MailMessage{UID: row.UID, Received: forJSON(row.Received), Size: row.Size, Flags: row.Flags.List()}
		if r.ofDeleted() {
			x.Deleted, x.DeletedBy, x.EmailID = row.Saved, row.DeletedBy, row.EmailID
		}
		if err := message.DecodeSortData(row.Structure, &header); err != nil {
			x.Subject = "(damaged)"
		} else {
			x.From = sender(&header)
			x.Subject = string(header.Subject)
			x.MessageID = string(header.MessageID)
		}
		list = append(list, x)
	}
	return list, nil
}

// sender returns the first address in From, with the name if there is one.
func sender(header *message.SortData) string {
	from, ok := header.Address(message.EnvelopeFrom)
	if !ok {
		return ""
	}
	address := string(from.Mailbox) + "@" + string(from.Host)
	if name := message.DecodeHeader(string(from.Name)); name != "" {
		return name + " <" + address + ">"
	}
	return address
}

// A destination is the mailbox of one user that gets the messages of a move or copy.
type destination struct {
	account mailbox.AccountID
	name    string
	id      mailbox.ID // zero: there is no such mailbox yet
	create  bool
	created bool // by find
	// isNamesake means that the name is that of a deleted mailbox, whose mail is being restored.
	isNamesake bool
}

// find finds the mailbox, or creates it if it does not exist. It is called only when there are
// messages for it, so users without matching messages do not get a new mailbox.
func (d *destination) find(ctx context.Context, store mailstore.Store) error {
	if !d.id.IsZero() {
		return nil
	}
	found, err := store.Lookup(ctx, d.account, d.name)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		d.id = found.ID
		return err
	}
	if !d.create {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "find the destination", Text: "there is no mailbox " + d.name}
	}
	box, err := store.Create(ctx, d.account, d.name, nil)
	d.created = err == nil
	if mailbox.KindOf(err) == mailbox.AlreadyExists {
		box, err = store.Lookup(ctx, d.account, d.name)
	}
	if err != nil {
		return err
	}
	d.id = box.ID
	return store.Subscribe(ctx, d.account, d.name, true)
}

// A keptMail is a store in which the methods for reading find the kept messages instead of the
// others. So search keys work for kept messages, too.
type keptMail struct{ mailstore.Store }

func (k keptMail) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	return k.KeptMailboxes(ctx, account)
}

func (k keptMail) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	return k.KeptPage(ctx, box, uids, fields, limit, p)
}

func (k keptMail) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	return k.KeptBody(ctx, box, uid)
}

// selected returns the kept messages that the work concerns, and the number of those that are left
// out because they were withdrawn.
func (r *mailRun) selected(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (list imap.UIDSet, leftOut int, err error) {
	for row, err := range rowsOf(ctx, r.store, box, uids, mailstore.FieldSaved|mailstore.FieldFlags) {
		switch {
		case err != nil:
			return nil, 0, err
		case row.Saved.Before(r.Since.Truncate(time.Second)): // stores record whole seconds
		case r.Do == MailRestore && !r.Withdrawn && row.Flags.Has(withdrawn):
			leftOut++
		default:
			uidset.Add(&list, row.UID)
		}
	}
	return list, leftOut, nil
}
