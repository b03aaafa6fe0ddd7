package postgres

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/records"
)

// A leavingKept is a row of the table kept in a Leaving.
type leavingKept struct {
	num, deleted, since, messages, size int64
	id                                  []byte
	name, by                            *string
}

// keptNumbers returns for each entry of l.kept the number that its messages have in the column
// messages.box of this database.
func (a *Arrival) keptNumbers(ctx context.Context, l *Leaving) ([]int64, error) {
	here := make([]int64, len(l.kept))
	for i, k := range l.kept {
		b, err := a.number(ctx, max(k.num, -k.num))
		if err != nil {
			return nil, err
		}
		here[i] = b.box
		if k.num < 0 {
			here[i] = -b.box
		}
	}
	return here, nil
}

// copyKept copies the kept messages. No log lists their changes, so it compares the UIDs.
func (a *Arrival) copyKept(ctx context.Context, l *Leaving, report func(Copied)) error {
	here, err := a.keptNumbers(ctx, l)
	if err != nil {
		return err
	}
	// Remove mailboxes whose kept messages have all expired or returned since the last copy.
	if err := a.deleteMessages(ctx, `box < 0 AND box <> ALL($2)`, here); err != nil {
		return err
	}
	const inDeletedBoxes = `box = ANY(ARRAY(
		SELECT box FROM arriving_boxes WHERE account = $1 AND id IS NULL AND box <> ALL($2)))`
	if err := a.deleteMessages(ctx, inDeletedBoxes, here); err != nil {
		return err
	}
	for i, k := range l.kept {
		var want, have []int64
		if err := l.rows(keptUIDs, records.Column(&want), l.acct, k.num); err != nil {
			return err
		}
		if err := a.s.rows(ctx, opMove, keptUIDs, records.Column(&have), a.acct, here[i]); err != nil {
			return err
		}
		if gone := without(have, want); len(gone) > 0 {
			if err := a.deleteMessages(ctx, `box = $3 AND uid = ANY($2)`, gone, here[i]); err != nil {
				return err
			}
		}
		for chunk := range slices.Chunk(without(want, have), moveRows) {
			bytes, err := a.copyMessages(ctx, l, &leavingBox{num: k.num}, &arrivingBox{box: here[i]}, chunk)
			if err != nil {
				return err
			}
			report(Copied{Messages: len(chunk), Bytes: bytes, Box: "deleted mail"})
		}
	}
	return nil
}

const keptUIDs = `SELECT uid FROM messages WHERE account = $1 AND box = $2 ORDER BY uid`

// without returns the numbers of a that are not in b. Both lists are sorted.
func without(a, b []int64) []int64 {
	return slices.DeleteFunc(slices.Clone(a), func(n int64) bool {
		_, there := slices.BinarySearch(b, n)
		return there
	})
}

// deleteMessages deletes the messages of the copy that meet an SQL condition, whose arguments begin
// with $2.
func (a *Arrival) deleteMessages(ctx context.Context, condition string, args ...any) error {
	sql := `DELETE FROM messages WHERE account = $1 AND ` + condition + ` RETURNING body`
	args = append([]any{a.acct}, args...)
	var bodies []int64
	err := a.write(ctx, func(t *tx) error {
		bodies = nil
		return t.Rows(sql, records.Column(&bodies), args...)
	})
	a.touch(bodies)
	return err
}

// sealKept copies the rows of the table kept.
func (a *Arrival) sealKept(ctx context.Context, l *Leaving) error {
	here, err := a.keptNumbers(ctx, l)
	if err != nil {
		return err
	}
	return a.write(ctx, func(t *tx) error {
		t.Exec(`DELETE FROM kept WHERE account = $1`, a.acct)
		for i, k := range l.kept {
			t.Exec(`INSERT INTO kept (account, box, id, name, deleted, since, messages, size, deleted_by)
				VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)`,
				a.acct, here[i], k.id, k.name, k.deleted, k.since, k.messages, k.size, k.by)
		}
		return nil
	})
}

func (k *leavingKept) columns() []any {
	return []any{&k.num, &k.id, &k.name, &k.deleted, &k.since, &k.messages, &k.size, &k.by}
}
