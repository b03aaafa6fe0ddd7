package records

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// RecordDead stores the dead letters in p, the progress of a group, and removes those that the group
// has handled.
func RecordDead(t Tx, op, group string, p mailstore.Progress) error {
	for _, id := range p.Resolved {
		t.Exec(`DELETE FROM dead_letters WHERE feed_group = $1 AND id = $2`, group, id)
	}
	if len(p.Dead) == 0 {
		return nil
	}
	var have int64
	if err := t.Rows(`SELECT count(*) FROM dead_letters WHERE feed_group = $1`, Into(&have), group); err != nil {
		return err
	}
	if err := semantics.CheckDead(op, have, p.Dead); err != nil {
		return err
	}
	for _, d := range p.Dead {
		if d.ID != 0 {
			t.Exec(`UPDATE dead_letters SET at = $3, attempts = $4, error = $5, due = false
				WHERE feed_group = $1 AND id = $2`,
				group, d.ID, d.At, d.Attempts, semantics.DeadError(d.Error))
			continue
		}
		t.Exec(`INSERT INTO dead_letters (feed_group, at, attempts, error, due, seq, happened, event)
			VALUES ($1, $2, $3, $4, false, $5, $6, $7)`,
			group, d.At, d.Attempts, semantics.DeadError(d.Error), d.Event.Seq, d.Event.At, feedcodec.Encode(d.Event))
	}
	return nil
}

// DeadLetters implements mailstore.Groups.
func (s *Store) DeadLetters(ctx context.Context, group string, after int64, limit int) ([]mailstore.DeadLetter, error) {
	const op = "list dead letters"
	const query = `SELECT id, feed_group, at, attempts, error, due, seq, happened, event FROM dead_letters
		WHERE id > $1 AND ($2 = '' OR feed_group = $2)
		ORDER BY id LIMIT $3`
	var list []mailstore.DeadLetter
	scan := func(r Row) error {
		var d mailstore.DeadLetter
		var event []byte
		var seq int64
		var happened time.Time
		err := r.Scan(&d.ID, &d.Group, &d.At, &d.Attempts, &d.Error, &d.Due, &seq, &happened, &event)
		if err != nil {
			return err
		}
		d.Event, err = feedcodec.Decode(event)
		if err != nil {
			return &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
		}
		d.At = d.At.UTC()
		d.Event.Seq = seq
		d.Event.At = happened.UTC()
		list = append(list, d)
		return nil
	}
	if err := s.rows(ctx, op, query, scan, after, group, int64(limit)); err != nil {
		return nil, err
	}
	return list, nil
}

// RedeliverDead implements mailstore.Groups.
func (s *Store) RedeliverDead(ctx context.Context, group string, id int64) (int, error) {
	return s.changeDead(ctx, "redeliver dead letters", `UPDATE dead_letters SET due = true`, group, id)
}

// RemoveDead implements mailstore.Groups.
func (s *Store) RemoveDead(ctx context.Context, group string, id int64) (int, error) {
	return s.changeDead(ctx, "remove dead letters", `DELETE FROM dead_letters`, group, id)
}

// changeDead runs an UPDATE or DELETE for some dead letters, and returns their number. An empty
// group and the id 0 select all.
func (s *Store) changeDead(ctx context.Context, op, change, group string, id int64) (int, error) {
	sql := change + ` WHERE ($1 = '' OR feed_group = $1) AND ($2 = 0 OR id = $2) RETURNING feed_group`
	var changed []string
	if err := s.db.Write(ctx, op, mailbox.AccountID{}, func(t Tx) error {
		changed = nil
		return t.Rows(sql, Column(&changed), group, id)
	}); err != nil {
		return 0, err
	}
	return len(changed), nil
}
