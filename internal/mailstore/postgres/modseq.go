package postgres

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// RaiseModSeq raises the HIGHESTMODSEQ of a mailbox to least, unless it is that high already. All
// messages then count as changed, and the expunge log begins there
// (docs/internals/design/migrations.md#mod-sequences).
func (s *Store) RaiseModSeq(ctx context.Context, id mailbox.ID, least mailbox.ModSeq) error {
	const op = "raise ModSeq"
	return s.write(ctx, &request{op: op, boxes: []mailbox.ID{id}, reads: true, run: func(t *tx) error {
		b, err := t.box(op, id)
		if err != nil || b.ModSeq >= least {
			return err
		}
		c := t.next(b)
		c.ModSeq = least
		c.Truncated = true // the trackers load the mailbox again
		t.Exec(`UPDATE mailboxes SET floor = $3, base = $3 WHERE account = $1 AND box = $2`, b.acct, b.num, int64(least))
		b.floor = least
		t.conclude(b, c)
		return nil
	}})
}
