package admin

import (
	"context"
	"fmt"
	"iter"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// Limits of the messages that a mailboxCopier appends in one transaction.
const (
	appendMessages = 200
	appendBytes    = 16 << 20
)

// A mailboxCopier appends messages of a mailbox in a backup to a mailbox in the store.
type mailboxCopier struct {
	from, to     *mail
	source, dest mailbox.ID
	name         string            // of the source
	exact        bool              // the messages keep their UIDs and their SAVEDATE
	damage       *mailstore.Damage // receives the messages that the backup cannot supply
}

// copy appends messages, and returns how many were appended. It leaves out damaged messages.
func (c *mailboxCopier) copy(ctx context.Context, messages []mailstore.Row) (appended int, err error) {
	for len(messages) > 0 {
		batch := firstBatch(messages)
		messages = messages[len(batch):]
		n, err := c.copyBatch(ctx, batch)
		appended += n
		if err != nil {
			return appended, err
		}
	}
	return appended, nil
}

// firstBatch returns the first messages that fit into one transaction, and at least one.
func firstBatch(messages []mailstore.Row) []mailstore.Row {
	size := int64(0)
	for i, m := range messages {
		size += m.Size
		if i > 0 && (i == appendMessages || size > appendBytes) {
			return messages[:i]
		}
	}
	return messages
}

// copyBatch appends messages in one transaction, or one by one if one of them is damaged.
func (c *mailboxCopier) copyBatch(ctx context.Context, batch []mailstore.Row) (appended int, err error) {
	_, err = c.to.Append(ctx, c.dest, c.read(ctx, batch))
	switch {
	case err == nil:
		return len(batch), nil
	case mailbox.KindOf(err) != mailbox.Corrupt:
		return 0, err
	case len(batch) == 1:
		c.damage.Add(fmt.Sprintf("mailbox %q, UID %d: %v", c.name, batch[0].UID, err))
		return 0, nil
	}
	for i := range batch {
		n, err := c.copyBatch(ctx, batch[i:i+1])
		appended += n
		if err != nil {
			return appended, err
		}
	}
	return appended, nil
}

// read reads messages of the source, for transfer.Store.Append.
func (c *mailboxCopier) read(ctx context.Context, messages []mailstore.Row) iter.Seq2[transfer.Message, error] {
	return func(yield func(transfer.Message, error) bool) {
		for _, row := range messages {
			body, err := c.from.Body(ctx, c.source, row.UID)
			if err != nil {
				yield(transfer.Message{}, err)
				return
			}
			m := transfer.Message{Flags: row.Flags, Received: row.Received, Body: body}
			if c.exact {
				m.UID = row.UID
				m.Saved = row.Saved
			}
			more := yield(m, nil)
			body.Close()
			if !more {
				return
			}
		}
	}
}

// omissionsOf returns the parts that a backup is known to lack, although it can be read without errors.
func omissionsOf(backup mailstore.Store) []string {
	if s, ok := backup.(OmissionLister); ok {
		return s.Omissions()
	}
	return nil
}

// An OmissionLister is a backup that knows which parts it lacks. A restored database is none.
type OmissionLister interface {
	Omissions() []string
}

// damagedInBackup returns the error for a restore that is complete except for damaged messages, or
// nil if there were none.
func damagedInBackup(op string, damage *mailstore.Damage) error {
	if damage.Count() == 0 {
		return nil
	}
	return &mailbox.Error{Kind: mailbox.Corrupt, Op: op,
		Text: "everything is restored except the following, which is damaged or missing in the backup:\n" + damage.Error()}
}
