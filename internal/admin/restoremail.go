package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// restoreFromBackup does the work w, a MailRestore, with a backup. It restores only messages that
// the user no longer has.
func (s *Service) restoreFromBackup(ctx context.Context, w MailWork, report func(MailReport)) (err error) {
	if w.Do != MailRestore {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "check arguments", Text: "messages of a backup can only be restored"}
	}
	backup, err := s.openBackup(ctx, w.Backup, w.Since)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, backup.Close()) }()
	if w.User != "" {
		if _, err := auth.FindByName(ctx, backup, s.Names, w.User); err != nil {
			return err
		}
	}
	find := w
	find.Do = MailSearch
	find.Backup = ""
	find.Since = time.Time{}
	find.To = ""
	find.Brief = false
	find.Lost = false // the restorer leaves out the messages that the user has
	finder := &Service{Store: backup, Names: s.Names, ParseKeys: s.ParseKeys}
	r := restorer{work: w, from: backup, to: s.Store}
	err = find.each(ctx, finder, func(x MailReport) { // one call at a time
		if len(x.Messages) > 0 {
			err := w.checkNoMigration(ctx, s, x.User)
			if err == nil {
				x.Count, x.Messages, x.LeftOut, err = r.restore(ctx, x)
			} else {
				x.Count, x.Messages = 0, nil
			}
			if err != nil {
				x.Error = err.Error()
			} else if x.Count+x.LeftOut == 0 {
				return
			}
		}
		report(x)
	})
	if err != nil {
		return err
	}
	return damagedInBackup("restore mail", &mailstore.Damage{Messages: omissionsOf(backup)})
}

// A restorer restores messages from a backup.
type restorer struct {
	work     MailWork
	from, to mailstore.Store

	// The user of the last report, and the copies that this user has. If they cannot be found out,
	// failed is set.
	user    string
	failed  bool
	account mailbox.AccountID
	boxes   []mailstore.Info
	copies  copies
	chosen  mailbox.ID // the mailbox of MailWork.To, once it has been found
	// withdrawn has the email IDs of messages that are not restored (MailWork.Withdraw).
	withdrawn map[[16]byte]bool
}

// A place is a message in a mailbox. Copies of a message have the same email ID.
type place struct {
	box   mailbox.ID
	email [16]byte
}

// copies has the copies of messages that a user still has.
type copies struct {
	there map[place]int    // in the mailbox that had the message at the time of the backup
	moved map[[16]byte]int // in other mailboxes, by email ID
}

// restore restores those messages of a report that the user no longer has, and returns their
// number. In a dry run, it returns these messages. The result leftOut is the number of withdrawn
// ones.
func (r *restorer) restore(ctx context.Context, x MailReport) (n int, found []MailMessage, leftOut int, err error) {
	if r.user != x.User {
		r.user = x.User
		err := r.begin(ctx, x.User)
		r.failed = err != nil
		if r.failed {
			return 0, nil, 0, err
		}
	}
	if r.failed { // the reason was reported with the first mailbox
		return 0, nil, 0, nil
	}
	box, err := mailbox.ParseID(x.BoxID)
	if err != nil {
		return 0, nil, 0, err
	}
	wanted := make(map[imap.UID]MailMessage)
	var uids imap.UIDSet
	for _, m := range x.Messages {
		wanted[m.UID] = m
		uidset.Add(&uids, m.UID)
	}
	var lost []MailMessage
	for row, err := range rowsOf(ctx, r.from, box, uids, mailstore.FieldIDs) {
		switch {
		case err != nil:
			return len(lost), lost, leftOut, err
		case r.copies.take(place{box, row.EmailID}):
		case r.withdrawn[row.EmailID]:
			leftOut++
		default:
			lost = append(lost, wanted[row.UID])
		}
	}
	if r.work.DryRun || len(lost) == 0 {
		return len(lost), lost, leftOut, nil
	}
	to := destination{account: r.account, name: cmp.Or(mailbox.CanonicalName(r.work.To), x.Mailbox), id: r.chosen, create: true}
	for _, b := range r.boxes {
		if r.work.To == "" && b.ID == box { // it may have been renamed since the backup
			to.id = box
		}
	}
	if err := to.find(ctx, r.to); err != nil {
		return 0, nil, leftOut, err
	}
	if r.work.To != "" {
		r.chosen = to.id
	}
	if r.work.To == "" && to.id != box {
		if err := r.checkReaders(ctx, box, &to); err != nil {
			return 0, nil, leftOut, err
		}
	}
	if to.created && r.work.To == "" {
		if err := r.restoreUse(ctx, x, to.id); err != nil {
			return 0, nil, leftOut, err
		}
	}
	rows := make([]mailstore.Row, len(lost))
	for i, m := range lost {
		rows[i] = mailstore.Row{UID: m.UID, Flags: mailbox.NewFlags(m.Flags...), Received: m.Received, Size: m.Size}
		rows[i].Flags.System &^= mailbox.Deleted // otherwise the mail program may delete the message again
	}
	copier := mailboxCopier{
		from:   mailIn(r.from),
		to:     mailIn(r.to),
		source: box,
		dest:   to.id,
		name:   x.Mailbox,
		damage: new(mailstore.Damage),
	}
	n, err = copier.copy(ctx, rows)
	if err == nil {
		err = damagedInBackup("restore mail", copier.damage)
	}
	return n, nil, leftOut, err
}

// checkReaders returns an error if the destination has readers whom a mailbox of the backup did not have.
func (r *restorer) checkReaders(ctx context.Context, box mailbox.ID, to *destination) error {
	earlier, err := r.from.GrantsOn(ctx, box)
	if err != nil {
		return err
	}
	return refuseNewReaders(ctx, r.to, to, earlier)
}

// begin finds out which messages a user has.
func (r *restorer) begin(ctx context.Context, user string) error {
	old, err := r.from.User(ctx, user)
	if err != nil {
		return err
	}
	u, err := r.successor(ctx, old)
	if err != nil {
		return err
	}
	r.account = u.Account
	r.chosen = mailbox.ID{}
	if r.boxes, err = r.to.List(ctx, u.Account); err != nil {
		return err
	}
	if !r.work.Withdrawn {
		if r.withdrawn, err = withdrawnFrom(ctx, r.to, u.Account); err != nil {
			return err
		}
	}
	oldBoxes, err := r.from.List(ctx, old.Account)
	if err != nil {
		return err
	}
	has, err := countCopies(ctx, r.to, r.boxes)
	if err != nil {
		return err
	}
	had, err := countCopies(ctx, r.from, oldBoxes)
	if err != nil {
		return err
	}
	r.copies = copies{there: has, moved: make(map[[16]byte]int)}
	for p, n := range has {
		if more := n - had[p]; more > 0 {
			r.copies.moved[p.email] += more
		}
	}
	return nil
}

// withdrawnFrom returns the email IDs of the withdrawn messages of an account, to leave them out of
// a restore from a backup.
func withdrawnFrom(ctx context.Context, store mailstore.Store, account mailbox.AccountID) (map[[16]byte]bool, error) {
	boxes, err := store.KeptMailboxes(ctx, account)
	if err != nil {
		return nil, err
	}
	ids := make(map[[16]byte]bool)
	for _, box := range boxes {
		for row, err := range rowsOf(ctx, keptMail{store}, box.ID, uidsFrom(1), mailstore.FieldFlags|mailstore.FieldIDs) {
			if err != nil {
				return nil, err
			}
			if row.Flags.Has(withdrawn) {
				ids[row.EmailID] = true
			}
		}
	}
	return ids, nil
}

// take reports whether the user still has a message, perhaps in another mailbox. The copy then
// counts for this message only: if the user had two copies and has one, the other is restored.
func (c copies) take(p place) bool {
	switch {
	case c.there[p] > 0:
		c.there[p]--
	case c.moved[p.email] > 0:
		c.moved[p.email]--
	default:
		return false
	}
	return true
}

func countCopies(ctx context.Context, store mailstore.Store, boxes []mailstore.Info) (map[place]int, error) {
	all := make(map[place]int)
	for _, b := range boxes {
		if b.ID.IsZero() {
			continue
		}
		for row, err := range rowsOf(ctx, store, b.ID, uidsFrom(1), mailstore.FieldIDs) {
			if err != nil {
				return nil, err
			}
			all[place{b.ID, row.EmailID}]++
		}
	}
	return all, nil
}

// restoreUse gives a new mailbox the special uses that it had in the backup, unless others have them now. With
// a use by its name, a retention rule could empty it.
func (r *restorer) restoreUse(ctx context.Context, x MailReport, created mailbox.ID) error {
	user, err := r.from.User(ctx, x.User)
	if err != nil {
		return err
	}
	original, err := r.from.Lookup(ctx, user.Account, x.Mailbox)
	if err != nil {
		return err
	}
	isTaken := func(use imap.MailboxAttr) bool {
		return slices.ContainsFunc(r.boxes, func(b mailstore.Info) bool { return slices.Contains(b.SpecialUse, use) })
	}
	return r.to.SetSpecialUse(ctx, created, slices.DeleteFunc(original.SpecialUse, isTaken))
}
