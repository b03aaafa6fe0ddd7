package admin

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A restorePlan has the deleted messages that a work with MailWork.AcrossMailboxes selects in one
// account. A client that moves mail by COPY and EXPUNGE leaves a deleted copy in each mailbox on the
// way. The nil plan skips nothing.
type restorePlan map[emailID]deletedCopy

// A deletedCopy is the one of several identical messages that may return.
type deletedCopy struct {
	kept    mailbox.ID
	role    mailboxRole // of the mailbox to which it would return
	deleted time.Time
	foundIn string // an ordinary mailbox that still has the message, or ""
}

// A mailboxRole says how readily users find mail in a mailbox. The best one is the lowest.
type mailboxRole int

const (
	roleOrdinary mailboxRole = iota
	roleJunk
	roleTrash
)

// roleOf returns the role of a mailbox that need not exist any more. Clients delete a folder by moving it
// below Trash, so a role includes the mailboxes below.
func roleOf(name string, existing []mailstore.Info) mailboxRole {
	isIn := func(parent string) bool { return name == parent || strings.HasPrefix(name, parent+mailbox.Delimiter) }
	hasUse := func(use imap.MailboxAttr) bool {
		return slices.ContainsFunc(existing, func(box mailstore.Info) bool {
			return slices.Contains(box.SpecialUse, use) && isIn(box.Name)
		})
	}
	switch {
	case isIn("Trash"), hasUse(imap.MailboxAttrTrash):
		return roleTrash
	case isIn("Junk"), hasUse(imap.MailboxAttrJunk):
		return roleJunk
	}
	return roleOrdinary
}

// precedes prefers the place where the user has last kept the message.
func (c deletedCopy) precedes(other deletedCopy) bool {
	if c.role != other.role {
		return c.role < other.role
	}
	return c.deleted.After(other.deleted)
}

// planRestore returns the plan for an account with these kept mailboxes.
func (r *mailRun) planRestore(ctx context.Context, account mailbox.AccountID, kept []mailstore.Info) (restorePlan, error) {
	store := r.store.(keptMail).Store
	existing, err := store.List(ctx, account)
	if err != nil {
		return nil, err
	}
	plan := make(restorePlan)
	for _, box := range kept {
		if !r.selects(box) {
			continue
		}
		err := r.addCopies(ctx, plan, box, roleOf(box.Name, existing))
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent { // otherwise it was emptied meanwhile
			return nil, err
		}
	}
	for _, box := range existing {
		if len(plan) == 0 || box.ID.IsZero() || roleOf(box.Name, existing) != roleOrdinary {
			continue
		}
		err := plan.findIn(ctx, store, box)
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent { // otherwise it was deleted meanwhile
			return nil, err
		}
	}
	return plan, nil
}

// addCopies adds the selected messages of a kept mailbox, unless the plan has better copies.
func (r *mailRun) addCopies(ctx context.Context, plan restorePlan, box mailstore.Info, role mailboxRole) error {
	uids, _ := r.query(ctx, box) // the restore itself reports unreadable messages
	uids, _, err := r.selected(ctx, box.ID, uids)
	if err != nil {
		return err
	}
	for row, err := range rowsOf(ctx, r.store, box.ID, uids, mailstore.FieldIDs|mailstore.FieldSaved) {
		if err != nil {
			return err
		}
		candidate := deletedCopy{kept: box.ID, role: role, deleted: row.Saved}
		best, known := plan[row.EmailID]
		if !known || candidate.precedes(best) {
			plan[row.EmailID] = candidate
		}
	}
	return nil
}

// findIn notes the messages that a mailbox has without \Deleted.
func (p restorePlan) findIn(ctx context.Context, store mailstore.Store, box mailstore.Info) error {
	for row, err := range rowsOf(ctx, store, box.ID, uidsFrom(1), mailstore.FieldIDs|mailstore.FieldFlags) {
		if err != nil {
			return err
		}
		planned, known := p[row.EmailID]
		if known && row.Flags.System&mailbox.Deleted == 0 {
			planned.foundIn = box.Name
			p[row.EmailID] = planned
		}
	}
	return nil
}

// divide returns the messages of a kept mailbox that must return, out of those that its destination
// lacks. It sets Elsewhere and FoundIn in the report.
func (p restorePlan) divide(kept mailbox.ID, missing map[emailID]imap.UID, report *MailReport) imap.UIDSet {
	var lost, elsewhere []imap.UID
	for id, uid := range missing {
		planned, known := p[id]
		switch {
		case known && planned.kept != kept: // a duplicate
		case planned.foundIn != "":
			elsewhere = append(elsewhere, uid)
			report.FoundIn = append(report.FoundIn, planned.foundIn)
		default:
			lost = append(lost, uid)
		}
	}
	slices.Sort(report.FoundIn)
	report.FoundIn = slices.Compact(report.FoundIn)
	report.Elsewhere = uidset.Of(elsewhere...)
	return uidset.Of(lost...)
}
