package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/starling-mail/starling/internal/mailstore/records"
)

// A sum is a checksum of rows, which must be the same on both shards.
type sum struct {
	count int64
	hash  string
	other string // counts and sums of the rows that are not hashed
}

// The queries for a sum. Each hashes the columns between hashOf and hashEnd, and adds up the hashes
// of all rows, so that their order does not matter.
const (
	hashOf  = `SELECT count(*), coalesce(sum(('x' || substr(md5(concat_ws(' ', `
	hashEnd = `)), 1, 16))::bit(64)::bigint), 0)::text, `

	hashedMessage = `m.uid, m.modseq, m.created, m.size, m.received, m.saved, m.zone, m.flags, m.keywords,
		encode(m.thread, 'hex')`
	// Only the lengths of bodies are compared, not their bytes.
	hashedBody = `encode(b.email_id, 'hex'), b.encoding, octet_length(b.data), b.blob IS NULL,
		encode(b.preview, 'hex'), md5(b.structure)`

	wholeSum = hashOf + hashedMessage + `, ` + hashedBody + hashEnd + `''
		FROM messages m LEFT JOIN bodies b ON b.account = m.account AND b.body = m.body
		WHERE m.account = $1 AND m.box = $2 AND m.modseq > $3`
	// Changed messages are hashed. For all other messages, only counts and sums are compared,
	// because hashing them would make writers wait too long.
	changedSum = hashOf + hashedMessage + hashEnd + `
			(SELECT concat_ws(' ', count(*), sum(uid), sum(modseq), sum(created), sum(size), sum(flags))
			FROM messages WHERE account = $1 AND box = $2)
		FROM messages m WHERE m.account = $1 AND -m.box = -$2::bigint AND m.modseq > $3`
	expungeSum = hashOf + `modseq, encode(uids, 'hex')` + hashEnd + `''
		FROM expunged WHERE account = $1 AND box = $2 AND modseq > $3`
	threadSum = hashOf + `encode(key, 'hex'), encode(thread, 'hex')` + hashEnd + `''
		FROM threads WHERE account = $1`
	// Threads are only ever added, so it is enough to compare their number.
	threadCount = `SELECT count(*), '', '' FROM threads WHERE account = $1`
)

func (s *sum) scan(r records.Row) error { return r.Scan(&s.count, &s.hash, &s.other) }

// errDiffers reports a copy that differs from the original.
var errDiffers = errors.New("the copy differs")

// Verify compares the copy with the original, after Copy and Seal. The first call compares
// everything except the bytes of bodies, later calls only the changes. If a mailbox differs, the
// error is of kind Corrupt, and the next Copy copies this mailbox from its beginning.
func (a *Arrival) Verify(ctx context.Context, l *Leaving) error {
	var differing []error
	for i := range l.boxes {
		from := &l.boxes[i]
		to := a.boxes[from.num]
		if to.verified == from.modseq {
			continue
		}
		equal, err := a.compareBox(ctx, l, from, to)
		if err != nil {
			return err
		}
		if !equal {
			if err := a.discardBox(ctx, from, to); err != nil {
				return err
			}
			differing = append(differing, fmt.Errorf("mailbox %q: %w", from.name, errDiffers))
			continue
		}
		to.verified = from.modseq
	}
	threads := threadSum
	if a.threadsVerified {
		threads = threadCount
	}
	equal, err := a.compare(ctx, l, threads, []any{l.acct}, []any{a.acct})
	switch {
	case err != nil:
		return err
	case !equal:
		differing = append(differing, fmt.Errorf("threads: %w", errDiffers))
	}
	a.threadsVerified = equal
	if len(differing) > 0 {
		return corrupt(opMove, errors.Join(differing...))
	}
	return nil
}

// compareBox reports whether the copy of a mailbox has the same messages and expunges as the
// original, as far as they have not been verified before.
func (a *Arrival) compareBox(ctx context.Context, l *Leaving, from *leavingBox, to *arrivingBox) (bool, error) {
	messages := wholeSum
	if to.verified > 0 {
		messages = changedSum
	}
	since := to.verified
	equal, err := a.compare(ctx, l, messages, []any{l.acct, from.num, since}, []any{a.acct, to.box, since})
	if err != nil || !equal {
		return false, err
	}
	since = max(since, from.floor)
	return a.compare(ctx, l, expungeSum, []any{l.acct, from.num, since}, []any{a.acct, to.box, since})
}

// compare runs a query on both shards at the same time, each with its arguments, and reports whether
// the results are equal.
func (a *Arrival) compare(ctx context.Context, l *Leaving, sql string, there, here []any) (equal bool, err error) {
	var original, copied sum
	done := make(chan error, 1)
	go func() {
		done <- a.s.readAll(ctx, opMove, []stmt{
			{SQL: `SET LOCAL statement_timeout = 0`},
			{SQL: sql, Args: here, Scan: copied.scan},
		})
	}()
	originalErr := l.rows(sql, original.scan, there...)
	copyErr := <-done
	return original == copied, errors.Join(originalErr, copyErr)
}

// discardBox removes the copy of a mailbox, so that the next Copy copies it from its beginning.
func (a *Arrival) discardBox(ctx context.Context, from *leavingBox, to *arrivingBox) error {
	a.recount = true
	to.id, to.verified = nil, 0
	return a.write(ctx, func(t *tx) error {
		t.Exec(`DELETE FROM messages WHERE account = $1 AND box = $2`, a.acct, to.box)
		t.Exec(`DELETE FROM expunged WHERE account = $1 AND box = $2`, a.acct, to.box)
		t.Exec(`UPDATE arriving_boxes SET id = NULL WHERE account = $1 AND source = $2`, a.acct, from.num)
		return nil
	})
}
