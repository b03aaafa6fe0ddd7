package postgres

import (
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// indexGrace is the time for writing a block. A block that is still incomplete after this time
	// is left over from a crash. Maintenance removes it, as it removes replaced blocks.
	indexGrace = time.Hour
	// indexStep is the largest number of parts written or removed in one transaction.
	indexStep = 1000
)

// indexQuery reads the state of a mailbox's search index, and the numbers of the account and the
// mailbox.
const indexQuery = `SELECT m.account, m.box, m.uidnext, coalesce(i.version, 0), coalesce(i.done, 0) FROM mailboxes m
	LEFT JOIN indexes i ON i.account = m.account AND i.box = m.box WHERE m.id = $1`

// An indexRow is a row of indexQuery.
type indexRow struct {
	acct, box              int64
	uidNext, version, done int64
}

func (x *indexRow) scan(r records.Row) error {
	return r.Scan(&x.acct, &x.box, &x.uidNext, &x.version, &x.done)
}

// Index implements mailstore.Indexes.
func (s *Store) Index(ctx context.Context, id mailbox.ID) (mailstore.Index, error) {
	const op = "read index"
	var x indexRow
	var blocks []mailstore.IndexBlock
	const blocksQuery = `SELECT b.block, b.head, b.size
		FROM mailboxes m JOIN index_blocks b ON b.account = m.account AND b.box = m.box
		WHERE m.id = $1 ORDER BY b.block`
	columns := func(b *mailstore.IndexBlock) []any { return []any{&b.ID, &b.Head, &b.Size} }
	if err := s.readAll(ctx, op, []stmt{
		{SQL: indexQuery, Args: []any{id[:]}, Scan: x.scan},
		{SQL: blocksQuery, Args: []any{id[:]}, Scan: records.Collect(&blocks, columns)},
	}); err != nil {
		return mailstore.Index{}, err
	}
	if x.box == 0 {
		return mailstore.Index{}, refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	return mailstore.Index{Version: x.version, Done: imap.UID(x.done), UIDNext: imap.UID(x.uidNext), Blocks: blocks}, nil
}

// IndexParts implements mailstore.Indexes, in one round trip.
func (s *Store) IndexParts(
	ctx context.Context, _ mailbox.ID, parts []mailstore.IndexPart, f func(p mailstore.IndexPart, data []byte),
) error {
	blocks, numbers := make([]int64, len(parts)), make([]int64, len(parts))
	for i, p := range parts {
		blocks[i], numbers[i] = p.Block, int64(p.Part)
	}
	return s.read(ctx, "read index", []stmt{{
		// LATERAL fixes the plan: one search in the primary key for each part.
		SQL: `SELECT p.block, p.part, p.data FROM unnest($1::bigint[], $2::bigint[]) AS w(block, part), LATERAL
			(SELECT * FROM index_parts p WHERE p.block = w.block AND p.part = w.part LIMIT 1) AS p`,
		Args: []any{blocks, numbers},
		Scan: func(r records.Row) error {
			var p mailstore.IndexPart
			var data []byte
			if err := r.Scan(&p.Block, &p.Part, &data); err != nil {
				return err
			}
			f(p, data)
			return nil
		},
	}})
}

// ChangeIndex implements mailstore.Indexes. It first writes the new blocks, in separate
// transactions.
func (s *Store) ChangeIndex(ctx context.Context, id mailbox.ID, change mailstore.IndexChange) error {
	const op = "change index"
	var x indexRow
	if err := s.rows(ctx, op, indexQuery, x.scan, id[:]); err != nil {
		return err
	}
	conflict := refuse(mailbox.InUse, op, "another process has changed the index")
	if x.box != 0 && x.version != change.Version {
		return conflict
	}
	added := make([]int64, len(change.Add))
	for i := range change.Add {
		var err error
		if added[i], err = s.writeIndexBlock(ctx, op, x.acct, &change.Add[i]); err != nil {
			return err
		}
	}
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		var now indexRow
		// Until the commit, this lock prevents the deletion of the mailbox, but not the appending
		// of messages.
		if err := t.Rows(indexQuery+` FOR KEY SHARE OF m`, now.scan, id[:]); err != nil {
			return err
		}
		if now.box == 0 {
			return refuse(mailbox.NonExistent, op, "no such mailbox")
		}
		const nextVersion = `INSERT INTO indexes AS i (account, box, version, done) VALUES ($1, $2, 1, $4)
			ON CONFLICT (account, box) DO UPDATE SET version = i.version + 1, done = $4 WHERE i.version = $3
			RETURNING i.version = $3 + 1`
		if err := t.require(conflict, nextVersion, now.acct, now.box, change.Version, int64(change.Done)); err != nil {
			return err
		}
		t.Exec(`UPDATE index_blocks SET account = $1, box = $2 WHERE block = ANY($3)`, now.acct, now.box, added)
		t.Exec(`UPDATE index_blocks SET box = NULL, at = 'epoch'
			WHERE account = $1 AND box = $2 AND block = ANY($3)`, now.acct, now.box, change.Remove)
		return nil
	}})
}

// writeIndexBlock stores a block that is not part of an index yet, and returns its number.
func (s *Store) writeIndexBlock(ctx context.Context, op string, acct int64, b *mailstore.NewIndexBlock) (int64, error) {
	block, size := int64(0), int64(0)
	for from := 0; from == 0 || from < b.Parts; from += indexStep {
		var numbers []int64
		var parts [][]byte
		for n := from; n < min(from+indexStep, b.Parts); n++ {
			part := append([]byte(nil), b.Part(n)...)
			numbers = append(numbers, int64(n))
			parts = append(parts, part)
			size += int64(len(part))
		}
		id, err := s.result(ctx, &request{op: op}, func(t *tx) (id int64, err error) {
			id = block
			if id == 0 {
				if err := t.Rows(`INSERT INTO index_blocks (account, size, head) VALUES ($1, 0, $2) RETURNING block`,
					records.Into(&id), acct, b.Head); err != nil {
					return 0, err
				}
			}
			t.Exec(`INSERT INTO index_parts (block, part, data)
				SELECT $1, n, d FROM unnest($2::bigint[], $3::bytea[]) AS p(n, d)`, id, numbers, parts)
			t.Exec(`UPDATE index_blocks SET size = $2 WHERE block = $1`, id, size)
			return id, nil
		})
		if err != nil {
			return 0, err
		}
		block = id
	}
	return block, nil
}

// Unindexed implements mailstore.Indexes.
func (s *Store) Unindexed(
	ctx context.Context, _ string, after mailbox.ID, waiting, limit int,
) (list []mailbox.ID, err error) {
	// Longer IDs belong to arriving or removed accounts.
	const query = `SELECT m.id FROM mailboxes m LEFT JOIN indexes i ON i.account = m.account AND i.box = m.box
		WHERE m.id > $1 AND length(m.id) = 16 AND m.uidnext - 1 - coalesce(i.done, 0) >= $2
		ORDER BY m.id LIMIT $3`
	scan := records.Collect(&list, func(id *mailbox.ID) []any { return []any{records.ID(id[:])} })
	err = s.rows(ctx, "find unindexed mailboxes", query, scan, after[:], int64(waiting), int64(limit))
	return list, err
}

// clearIndex removes some parts of a block that is no longer needed.
func (t *tx) clearIndex() (more bool, err error) {
	const (
		unusedBlock = `SELECT block FROM index_blocks
			WHERE box IS NULL AND at < statement_timestamp() - $1 * interval '1 microsecond' LIMIT 1`
		deleteParts = `WITH gone AS (
				DELETE FROM index_parts
				WHERE block = $1 AND part IN (SELECT part FROM index_parts WHERE block = $1 LIMIT $2)
				RETURNING 1)
			SELECT count(*) FROM gone`
	)
	var block, cleared int64
	err = t.Rows(unusedBlock, records.Into(&block), ago(indexGrace))
	if err != nil || block == 0 {
		return false, err
	}
	if err := t.Rows(deleteParts, records.Into(&cleared), block, indexStep); err != nil {
		return false, err
	}
	if cleared == 0 {
		t.Exec(`DELETE FROM index_blocks WHERE block = $1`, block)
	}
	return true, nil
}
