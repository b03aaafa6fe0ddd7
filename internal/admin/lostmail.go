package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// An EmailID is the same for identical messages (RFC 8474).
type EmailID = [16]byte

// A KeptSet has deleted messages, by the ID of their kept mailbox.
type KeptSet map[mailbox.ID]imap.UIDSet

// NewKeptSet returns a set, which is not nil, of UIDs in any order.
func NewKeptSet(uids map[mailbox.ID][]imap.UID) KeptSet {
	set := make(KeptSet)
	for box, list := range uids {
		set[box] = uidset.Of(list...)
	}
	return set
}

// Losses tells the lost mail of an account from the copies that moves by COPY and EXPUNGE leave behind.
// A message is lost if no mailbox has it without \Deleted. So restoring one changes nothing for the others.
type Losses struct {
	Lost KeptSet // the last copy of each lost message
	// Others has the remaining copies, except those of messages whose last copy was withdrawn.
	Others  KeptSet
	StillIn map[EmailID]string // a mailbox for each message that is not lost
}

// A keptCopy is one of several identical deleted messages.
type keptCopy struct {
	box       *mailstore.Info
	uid       imap.UID
	withdrawn bool
	deleted   time.Time // zero if it had \Deleted already when its mailbox was deleted
}

// compare orders copies by their deletion. Stores record whole seconds, within which the newer mailbox
// comes last.
func (c keptCopy) compare(other keptCopy) int {
	return cmp.Or(
		c.deleted.Compare(other.deleted),
		cmp.Compare(c.box.Number, other.box.Number),
		cmp.Compare(c.uid, other.uid),
	)
}

// FindLosses returns the Losses of an account with these kept mailboxes. It reads the existing
// mailboxes last, so that it sees what a concurrent restore has taken from the kept ones.
func FindLosses(ctx context.Context, store mailstore.Store, account mailbox.AccountID, kept []mailstore.Info) (Losses, error) {
	copies := make(map[EmailID][]keptCopy)
	err := eachCopy(ctx, keptMail{store}, kept, func(box *mailstore.Info, row *mailstore.Row) {
		c := keptCopy{box: box, uid: row.UID, withdrawn: row.Flags.Has(withdrawn)}
		if row.Flags.System&mailbox.Deleted == 0 {
			c.deleted = row.Saved
		}
		copies[row.EmailID] = append(copies[row.EmailID], c)
	})
	if err != nil {
		return Losses{}, err
	}
	stillIn, err := findExisting(ctx, store, account, copies)
	if err != nil {
		return Losses{}, err
	}

	var lost, others []keptCopy
	for id, list := range copies {
		slices.SortFunc(list, keptCopy.compare)
		last := list[len(list)-1]
		if _, exists := stillIn[id]; !exists {
			lost = append(lost, last)
			list = list[:len(list)-1]
		}
		if !last.withdrawn {
			others = append(others, list...)
		}
	}
	return Losses{Lost: setOf(lost), Others: setOf(others), StillIn: stillIn}, nil
}

// findExisting returns a mailbox for each of these messages that the account has without \Deleted.
func findExisting(
	ctx context.Context, store mailstore.Store, account mailbox.AccountID, copies map[EmailID][]keptCopy,
) (map[EmailID]string, error) {
	if len(copies) == 0 {
		return nil, nil
	}
	existing, err := store.List(ctx, account)
	if err != nil {
		return nil, err
	}
	names := make(map[EmailID]string)
	err = eachCopy(ctx, store, existing, func(box *mailstore.Info, row *mailstore.Row) {
		if copies[row.EmailID] != nil && row.Flags.System&mailbox.Deleted == 0 {
			names[row.EmailID] = box.Name
		}
	})
	return names, err
}

func setOf(copies []keptCopy) KeptSet {
	uids := make(map[mailbox.ID][]imap.UID)
	for _, c := range copies {
		uids[c.box.ID] = append(uids[c.box.ID], c.uid)
	}
	return NewKeptSet(uids)
}

// eachCopy visits all messages of these mailboxes, except those that are deleted meanwhile.
func eachCopy(ctx context.Context, store mailstore.Store, boxes []mailstore.Info, visit func(*mailstore.Info, *mailstore.Row)) error {
	const fields = mailstore.FieldIDs | mailstore.FieldFlags | mailstore.FieldSaved
	for i, box := range boxes {
		if box.ID.IsZero() {
			continue
		}
		for row, err := range rowsOf(ctx, store, box.ID, uidsFrom(1), fields) {
			if err == nil {
				visit(&boxes[i], row)
			} else if mailbox.KindOf(err) != mailbox.NonExistent {
				return err
			}
		}
	}
	return nil
}
