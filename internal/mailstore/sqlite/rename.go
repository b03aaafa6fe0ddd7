package sqlite

import (
	"context"
	"math"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// Rename implements mailstore.Mailboxes.
func (s *Store) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	if from != mailbox.Inbox {
		return s.shared.Rename(ctx, account, from, to)
	}
	const op = "rename mailbox"
	return s.write(ctx, op, func(t *tx) error {
		inbox, err := findName(t.c, op, account, from)
		if err != nil {
			return err
		}
		return t.moveInbox(op, &inbox, to)
	})
}

// maxListedMoves is the largest number of messages for which the Changes of renaming INBOX list the
// UIDs. With more messages, these Changes are truncated.
const maxListedMoves = 10_000

// moveInbox moves all messages of INBOX, with their UIDs, into a new mailbox. The two mailboxes
// exchange their numbers (mailboxes.box), so that no message has to be written. The expunge log
// stays with the messages, and INBOX begins a new one.
func (t *tx) moveInbox(op string, inbox *box, to string) error {
	account := records.Account{Number: inbox.acct, ID: inbox.Account}
	created, err := records.NewForInbox(t.s.shared, t, op, account, inbox.ID, to)
	if err != nil || inbox.Counts.Messages == 0 {
		return err
	}
	b, err := findBox(t.c, op, created)
	if err != nil {
		return err
	}
	var list []semantics.Message
	truncated := inbox.Counts.Messages > maxListedMoves
	if !truncated {
		if list, err = messageRows(t.c, op, inbox, allUIDs, 0, math.MaxInt); err != nil {
			return err
		}
	}
	added, gone := t.s.rules(op, inbox).RenameInbox(t.s.rules(op, &b), list)
	added.Truncated, gone.Truncated = truncated, truncated
	added.ModSeq = gone.ModSeq // higher than the ModSeqs of the moved messages
	const renumber = `UPDATE mailboxes SET box = ?2 WHERE box = ?1`
	const unused = 0 // numbers are unique at any time
	t.Exec(renumber, inbox.num, unused)
	t.Exec(renumber, b.num, inbox.num)
	t.Exec(renumber, unused, b.num)
	if inbox.PrivateSeen { // the new mailbox is not shared
		t.Exec(`DELETE FROM seen WHERE box = ?`, inbox.num)
	}
	inbox.num, b.num = b.num, inbox.num
	t.Exec(`UPDATE mailboxes SET floor = ?1 WHERE box IN (?2, ?3)`, int64(gone.ModSeq), inbox.num, b.num)
	keywords, err := keywordList(t.c, b.num)
	if err != nil {
		return err
	}
	// INBOX keeps its keywords too, so they count twice.
	if err := t.setKeywords(op, inbox, nil, keywords); err != nil {
		return err
	}
	t.conclude(&b, added)
	t.conclude(inbox, gone)
	return nil
}
