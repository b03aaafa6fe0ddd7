package sqlite

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// indexGrace is the time for writing a block. Incomplete blocks that were begun longer ago are
	// the leftovers of a crash.
	indexGrace = time.Hour
	// maxIndexParts is the largest number of parts of a block.
	maxIndexParts = 1 << 13
	// indexPartSize estimates the bytes of a part, to decide whether a block fits on the disk.
	indexPartSize = 1000
)

// Index implements mailstore.Indexes.
func (s *Store) Index(ctx context.Context, id mailbox.ID) (x mailstore.Index, err error) {
	const op = "read index"
	err = s.read(ctx, op, func(c *sqlite3.Conn) error {
		var num int64
		num, x, err = findIndex(c, op, id)
		if err != nil {
			return err
		}
		return rows(c, `SELECT block, head, size FROM index_blocks WHERE box = ? ORDER BY block`, func(r *sqlite3.Stmt) error {
			block := mailstore.IndexBlock{ID: r.Int(0), Head: bytes.Clone(r.Bytes(1)), Size: r.Int(2)}
			x.Blocks = append(x.Blocks, block)
			return nil
		}, num)
	})
	return x, err
}

// findIndex reads an index without its blocks, and the number of its mailbox.
func findIndex(c *sqlite3.Conn, op string, id mailbox.ID) (num int64, x mailstore.Index, err error) {
	const query = `SELECT m.box, m.uidnext, coalesce(i.version, 0), coalesce(i.done, 0)
		FROM mailboxes m LEFT JOIN indexes i ON i.box = m.box
		WHERE m.id = ?`
	err = needRow(c, op, "no such mailbox", query, func(r *sqlite3.Stmt) {
		num = r.Int(0)
		x.UIDNext = imap.UID(r.Int(1))
		x.Version = r.Int(2)
		x.Done = imap.UID(r.Int(3))
	}, id[:])
	return num, x, err
}

// IndexParts implements mailstore.Indexes.
func (s *Store) IndexParts(
	ctx context.Context, _ mailbox.ID, parts []mailstore.IndexPart, f func(p mailstore.IndexPart, data []byte),
) error {
	const query = `SELECT data FROM index_parts WHERE part = ?`
	return s.read(ctx, "read index", func(c *sqlite3.Conn) error {
		for i, p := range parts {
			_, err := row(c, query, func(r *sqlite3.Stmt) { f(p, r.Bytes(0)) }, partKey(p.Block, p.Part))
			if err != nil {
				return err
			}
			if i%1000 == 999 && ctx.Err() != nil {
				return ctx.Err()
			}
		}
		return nil
	})
}

// partKey returns the key of a part in the table index_parts.
func partKey(block int64, part int) int64 { return block*maxIndexParts | int64(part) }

// ChangeIndex implements mailstore.Indexes. It writes new blocks in several short transactions
// (slices), so that other writers do not wait. The last slice makes the blocks part of the index.
func (s *Store) ChangeIndex(ctx context.Context, id mailbox.ID, change mailstore.IndexChange) error {
	const op = "change index"
	w := indexWriter{change: change, blocks: make([]int64, len(change.Add))}
	for done := false; !done; {
		var next indexWriter
		if err := s.write(ctx, op, func(t *tx) (err error) {
			next = w // the transaction may run again
			next.blocks = slices.Clone(w.blocks)
			num, now, err := findIndex(t.c, op, id)
			if err != nil {
				return err
			}
			if now.Version != change.Version {
				return refuse(mailbox.InUse, op, "another process has changed the index")
			}
			done, err = next.slice(t, op)
			if done {
				next.conclude(t, num)
			}
			return err
		}); err != nil {
			return err
		}
		w = next
	}
	// The next blocks reuse the pages of the removed ones, so an import does not inflate the file.
	// After an error, maintenance does this work.
	for more := len(change.Remove) > 0; more; {
		more, _ = s.writeOne(ctx, op, (*tx).clearIndex)
	}
	return nil
}

// An indexWriter writes an IndexChange.
type indexWriter struct {
	change mailstore.IndexChange
	blocks []int64 // numbers of the new blocks; 0: not begun
	block  int     // index of the block that is being written
	part   int     // next part of this block
	size   int64   // bytes in the parts written so far
}

// slice writes parts for a short time. It reports whether all blocks are complete.
func (w *indexWriter) slice(t *tx, op string) (done bool, err error) {
	const partsPerStep = 16 // between two readings of the clock
	began := time.Now()
	for w.block < len(w.blocks) {
		b := &w.change.Add[w.block]
		if err := t.roomFor(op, int64(b.Parts-w.part)*indexPartSize); err != nil {
			return false, err
		}
		if w.part == 0 {
			const insert = `INSERT INTO index_blocks (at, size, head) VALUES (?, 0, ?) RETURNING block`
			w.blocks[w.block], _ = t.integer(insert, t.now.Unix(), b.Head)
		}
		number := w.blocks[w.block]
		for ; w.part < b.Parts; w.part++ {
			if (w.part+1)%partsPerStep == 0 && time.Since(began) > sliceTime {
				return false, nil
			}
			data := b.Part(w.part)
			t.Exec(`INSERT INTO index_parts (part, data) VALUES (?, ?)`, partKey(number, w.part), data)
			w.size += int64(len(data))
		}
		t.Exec(`UPDATE index_blocks SET size = ? WHERE block = ?`, w.size, number)
		w.block++
		w.part = 0
		w.size = 0
	}
	return true, nil
}

// conclude makes the change visible. num is the number of the mailbox.
func (w *indexWriter) conclude(t *tx, num int64) {
	for _, block := range w.blocks {
		t.Exec(`UPDATE index_blocks SET box = ? WHERE block = ?`, num, block)
	}
	for _, block := range w.change.Remove {
		t.Exec(`UPDATE index_blocks SET box = NULL, at = 0 WHERE block = ? AND box = ?`, block, num)
	}
	t.Exec(`INSERT INTO indexes (box, version, done) VALUES (?1, 1, ?2)
		ON CONFLICT (box) DO UPDATE SET version = version + 1, done = ?2`,
		num, int64(w.change.Done))
}

// Unindexed implements mailstore.Indexes.
func (s *Store) Unindexed(ctx context.Context, _ string, after mailbox.ID, waiting, limit int) ([]mailbox.ID, error) {
	// Longer IDs belong to removed accounts.
	const query = `SELECT m.id
		FROM mailboxes m LEFT JOIN indexes i ON i.box = m.box
		WHERE m.id > ? AND length(m.id) = 16 AND m.uidnext - 1 - coalesce(i.done, 0) >= ?
		ORDER BY m.id LIMIT ?`
	return s.readAll(ctx, "find unindexed mailboxes", query, firstID[mailbox.ID], after[:], waiting, limit)
}

// clearIndex removes some parts of a block that is no longer needed.
func (t *tx) clearIndex() (more bool, err error) {
	before := t.now.Add(-indexGrace).Unix()
	block, found := t.integer(`SELECT block FROM index_blocks WHERE box IS NULL AND at < ? LIMIT 1`, before)
	if !found {
		return false, nil
	}
	t.Exec(`DELETE FROM index_parts WHERE part IN (SELECT part FROM index_parts WHERE part BETWEEN ? AND ? LIMIT ?)`,
		partKey(block, 0), partKey(block, maxIndexParts-1), maintenanceStep)
	if t.c.Changes() < maintenanceStep {
		t.Exec(`DELETE FROM index_blocks WHERE block = ?`, block)
	}
	return true, nil
}
