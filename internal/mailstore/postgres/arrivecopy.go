package postgres

import (
	"context"
	"maps"
	"math"
	"reflect"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
)

const (
	// moveRows is the largest number of messages copied in one transaction. moveBytes limits the
	// total size of the bodies copied in one transaction; only the last body may exceed this limit.
	moveRows  = 500
	moveBytes = 8 << 20
	// moveKeys is the largest number of thread keys copied in one transaction.
	moveKeys = 5000
)

// allUIDs is the uid of an arrivingBox when all its messages have been copied.
const allUIDs = math.MaxInt64

// Copied counts the new or changed messages that a Copy has copied, and their bytes.
type Copied struct {
	Messages int
	Bytes    int64
	Box      string // the name of their mailbox
}

// Copy copies everything that is new or has changed since the last Copy, and calls report after
// each part. The copy has the same UIDs, ModSeqs and IDs as the original.
func (a *Arrival) Copy(ctx context.Context, l *Leaving, report func(Copied)) error {
	if err := a.dropBoxes(ctx, l); err != nil {
		return err
	}
	for i := range l.boxes {
		if err := a.copyBox(ctx, l, &l.boxes[i], report); err != nil {
			return err
		}
	}
	if err := a.copyKept(ctx, l, report); err != nil {
		return err
	}
	return a.copyThreads(ctx, l)
}

// dropBoxes removes the copies of mailboxes that were deleted meanwhile.
func (a *Arrival) dropBoxes(ctx context.Context, l *Leaving) error {
	exists := make(map[int64]bool)
	for _, b := range l.boxes {
		exists[b.num] = true
	}
	for source, b := range a.boxes {
		if b.id == nil || exists[source] {
			continue
		}
		if err := a.write(ctx, func(t *tx) error {
			t.Exec(`DELETE FROM messages WHERE account = $1 AND box = $2`, a.acct, b.box)
			t.Exec(`DELETE FROM expunged WHERE account = $1 AND box = $2`, a.acct, b.box)
			t.Exec(`DELETE FROM seen WHERE box = $1`, b.box)
			t.Exec(`DELETE FROM mailboxes WHERE account = $1 AND box = $2`, a.acct, b.box)
			t.Exec(`UPDATE arriving_boxes SET id = NULL, name = NULL
				WHERE account = $1 AND source = $2`, a.acct, source)
			return nil
		}); err != nil {
			return err
		}
		b.id = nil
		a.recount = true
	}
	return nil
}

// number returns the copy's record for the mailbox that has the number source on the other shard.
// At the first call, it assigns the mailbox a number in this database. Deleted mailboxes need one
// too: it becomes a part of the numbers of the bodies that were first stored in them.
func (a *Arrival) number(ctx context.Context, source int64) (*arrivingBox, error) {
	if b := a.boxes[source]; b != nil {
		return b, nil
	}
	b := new(arrivingBox)
	const insert = `INSERT INTO arriving_boxes (account, source, box)
		VALUES ($1, $2, nextval(pg_get_serial_sequence('mailboxes', 'box')))
		RETURNING box`
	if err := a.write(ctx, func(t *tx) error {
		return t.Rows(insert, records.Into(&b.box), a.acct, source)
	}); err != nil {
		return nil, err
	}
	a.boxes[source] = b
	return b, nil
}

// copyBox copies the changes of one mailbox.
func (a *Arrival) copyBox(ctx context.Context, l *Leaving, from *leavingBox, report func(Copied)) error {
	to, err := a.number(ctx, from.num)
	if err != nil {
		return err
	}
	switch {
	case to.id == nil:
		// Messages that change after this moment are found by their ModSeq.
		const restart = `UPDATE arriving_boxes SET id = $3, modseq = $4, uid = 0, logged = 0
			WHERE account = $1 AND source = $2`
		if err := a.exec(ctx, restart, a.acct, from.num, from.id, from.modseq); err != nil {
			return err
		}
		to.id = from.id
		to.modseq = from.modseq
		to.uid = 0
		to.logged = 0
	case to.uid == allUIDs && to.modseq == from.modseq:
		return nil
	}
	seenAfter := int64(0) // the copy has the private \Seen flags up to this ModSeq
	if to.uid == allUIDs {
		seenAfter = to.modseq
	}
	uids, err := l.changed(from, to)
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(uids, moveRows) {
		bytes, err := a.copyMessages(ctx, l, from, to, chunk)
		if err != nil {
			return err
		}
		report(Copied{Messages: len(chunk), Bytes: bytes, Box: from.name})
	}
	if err := a.copyExpunged(ctx, l, from, to); err != nil {
		return err
	}
	if err := a.copySeen(ctx, l, from, to, seenAfter); err != nil {
		return err
	}
	const complete = `UPDATE arriving_boxes SET modseq = $3, uid = $4 WHERE account = $1 AND source = $2`
	err = a.exec(ctx, complete, a.acct, from.num, from.modseq, int64(allUIDs))
	to.modseq, to.uid = from.modseq, allUIDs
	return err
}

// changed returns the UIDs of the messages to copy, in ascending order.
func (l *Leaving) changed(from *leavingBox, to *arrivingBox) (uids []int64, err error) {
	const (
		// The index messages_by_modseq is on -box.
		changed  = `SELECT uid FROM messages WHERE account = $1 AND -box = $2 AND modseq > $3 AND uid <= $4`
		uncopied = `SELECT uid FROM messages WHERE account = $1 AND box = $2 AND uid > $3 ORDER BY uid`
	)
	scan := records.Column(&uids)
	if err := l.rows(changed, scan, l.acct, -from.num, to.modseq, to.uid); err != nil {
		return nil, err
	}
	slices.Sort(uids)
	if to.uid < allUIDs {
		err = l.rows(uncopied, scan, l.acct, from.num, to.uid)
	}
	return uids, err
}

// columns returns a function that appends each value of a row to the slice for its column. The
// arguments are pointers to slices.
func columns(lists ...any) func(records.Row) error {
	dest := make([]any, len(lists))
	return func(r records.Row) error {
		for i, list := range lists {
			v := reflect.ValueOf(list).Elem()
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			dest[i] = v.Index(v.Len() - 1).Addr().Interface()
		}
		return r.Scan(dest...)
	}
}

// The statements of copyMessages. Both have the same columns.
const (
	readMovedMessages = `SELECT m.uid, m.modseq, m.created, m.body, m.size, m.received, m.saved, m.zone,
			m.flags, m.keywords, m.thread, m.deleted_by, m.sent
		FROM unnest($3::bigint[]) AS u(uid),
			LATERAL (SELECT * FROM messages WHERE account = $1 AND box = $2 AND uid = u.uid OFFSET 0) AS m
		ORDER BY m.uid`
	writeMovedMessages = `INSERT INTO messages (account, box,
			uid, modseq, created, body, size, received, saved, zone,
			flags, keywords, thread, deleted_by, sent)
		SELECT $1, $2, * FROM unnest(
			$3::bigint[], $4::bigint[], $5::bigint[], $6::bigint[], $7::bigint[], $8::bigint[], $9::bigint[],
			$10::integer[], $11::smallint[], $12::text[], $13::bytea[], $14::text[], $15::bigint[])
		ON CONFLICT (account, box, uid) DO UPDATE
		SET modseq = excluded.modseq, flags = excluded.flags, keywords = excluded.keywords`
)

// copyMessages copies some messages with their bodies.
func (a *Arrival) copyMessages(
	ctx context.Context, l *Leaving, from *leavingBox, to *arrivingBox, uids []int64,
) (bytes int64, err error) {
	var m struct {
		uids, modseqs, created, bodies, sizes, received, saved, zones, flags []int64
		keywords, deletedBy                                                  []*string
		threads                                                              [][]byte
		sent                                                                 []*int64
	}
	scan := columns(
		&m.uids, &m.modseqs, &m.created, &m.bodies, &m.sizes, &m.received, &m.saved, &m.zones,
		&m.flags, &m.keywords, &m.threads, &m.deletedBy, &m.sent)
	err = l.rows(readMovedMessages, scan, l.acct, from.num, uids)
	if err != nil || len(m.uids) == 0 {
		return 0, err
	}
	if err := a.copyBodies(ctx, l, m.bodies); err != nil {
		return 0, nameUnreadable(err, from, m.uids, m.bodies)
	}
	a.noteDamage(from, m.uids, m.bodies)
	for i, body := range m.bodies {
		bytes += m.sizes[i]
		m.bodies[i], err = a.body(ctx, body)
		if err != nil {
			return 0, err
		}
	}
	upTo := max(to.uid, m.uids[len(m.uids)-1])
	err = a.write(ctx, func(t *tx) error {
		t.Exec(writeMovedMessages, a.acct, to.box,
			m.uids, m.modseqs, m.created, m.bodies, m.sizes, m.received, m.saved, m.zones,
			m.flags, m.keywords, m.threads, m.deletedBy, m.sent)
		t.Exec(`UPDATE arriving_boxes SET uid = $3 WHERE account = $1 AND source = $2`, a.acct, from.num, upTo)
		return nil
	})
	a.touch(m.bodies)
	to.uid = upTo
	return bytes, err
}

// touch records that the messages of these bodies must be counted again.
func (a *Arrival) touch(bodies []int64) {
	for _, body := range bodies {
		a.touched[body] = true
	}
}

// body returns the number that a body of the other shard has in this database.
func (a *Arrival) body(ctx context.Context, body int64) (int64, error) {
	box, uid := splitBodyNumber(body)
	b, err := a.number(ctx, box)
	if err != nil {
		return 0, err
	}
	return bodyNumber(b.box, uid), nil
}

// theseBodies selects bodies of an account by their numbers. It forces a lookup by key for each
// body, even if the planner prefers to read all rows.
const theseBodies = `unnest($2::bigint[]) AS u(body),
	LATERAL (SELECT * FROM bodies WHERE account = $1 AND body = u.body OFFSET 0) AS b`

// copyBodies copies those of the bodies that this database does not have yet.
func (a *Arrival) copyBodies(ctx context.Context, l *Leaving, bodies []int64) error {
	missing := make(map[int64]int64) // numbers of the bodies on the other shard, by their numbers in this database
	for _, body := range bodies {
		here, err := a.body(ctx, body)
		if err != nil {
			return err
		}
		missing[here] = body
	}
	wanted := slices.Collect(maps.Keys(missing))
	var present []int64
	err := a.s.rows(ctx, opMove, `SELECT b.body FROM `+theseBodies, records.Column(&present), a.acct, wanted)
	if err != nil {
		return err
	}
	for _, here := range present {
		delete(missing, here)
	}
	if len(missing) == 0 {
		return nil
	}
	batches, err := l.batches(slices.Collect(maps.Values(missing)))
	if err != nil {
		return err
	}
	for _, batch := range batches {
		if err := a.copyBatch(ctx, l, batch); err != nil {
			return err
		}
	}
	return nil
}

// batches divides bodies into batches of about moveBytes, to limit the memory for copying them.
func (l *Leaving) batches(bodies []int64) ([][]int64, error) {
	const sizes = `SELECT b.body, octet_length(b.structure) + coalesce(octet_length(b.data), 0)
		FROM ` + theseBodies + `
		ORDER BY b.body`
	var full [][]int64
	var batch []int64
	batchSize := 0
	err := l.rows(sizes, func(r records.Row) error {
		var body int64
		var size int
		err := r.Scan(&body, &size)
		batch = append(batch, body)
		batchSize += size
		if batchSize >= moveBytes {
			full = append(full, batch)
			batch, batchSize = nil, 0
		}
		return err
	}, l.acct, bodies)
	return append(full, batch), err
}

// copyBatch copies some bodies that this database does not have yet.
func (a *Arrival) copyBatch(ctx context.Context, l *Leaving, bodies []int64) error {
	var numbers []int64
	var encodings []int16
	var emailIDs, previews, blobs, structures, datas [][]byte
	const read = `SELECT b.body, b.encoding, b.email_id, b.preview, b.blob, b.structure, b.data FROM ` + theseBodies
	scan := columns(&numbers, &encodings, &emailIDs, &previews, &blobs, &structures, &datas)
	if err := l.rows(read, scan, l.acct, bodies); err != nil {
		return err
	}
	for i, body := range numbers {
		stored := incoming.Stored{
			EmailID:   emailIDs[i],
			Structure: structures[i],
			Data:      datas[i],
			Encoding:  incoming.Encoding(encodings[i]),
		}
		copy(stored.Blob[:], blobs[i])
		id, err := a.moveBody(ctx, l, body, &stored)
		if err != nil {
			return err
		}
		if !id.IsZero() {
			blobs[i] = id[:]
		}
		if numbers[i], err = a.body(ctx, body); err != nil {
			return err
		}
	}
	const write = `INSERT INTO bodies (account, body, encoding, email_id, preview, blob, structure, data)
		SELECT $1, * FROM unnest(
			$2::bigint[], $3::smallint[], $4::bytea[], $5::bytea[], $6::bytea[], $7::bytea[], $8::bytea[])
		ON CONFLICT DO NOTHING`
	return a.exec(ctx, write, a.acct, numbers, encodings, emailIDs, previews, blobs, structures, datas)
}

// copyExpunged copies new entries of the expunge log, and removes the messages that they list from
// the copy.
func (a *Arrival) copyExpunged(ctx context.Context, l *Leaving, from *leavingBox, to *arrivingBox) error {
	const (
		readLog = `SELECT modseq, (extract(epoch FROM at) * 1000000)::bigint, uids FROM expunged
			WHERE account = $1 AND box = $2 AND modseq > $3
			ORDER BY modseq LIMIT $4`
		writeLog = `INSERT INTO expunged (account, box, modseq, at, uids)
			SELECT $1, $2, e.modseq, to_timestamp(e.at / 1000000.0), e.uids
			FROM unnest($3::bigint[], $4::bigint[], $5::bytea[]) AS e(modseq, at, uids)
			ON CONFLICT DO NOTHING`
		removeMessages = `DELETE FROM messages WHERE account = $1 AND box = $2 AND uid = ANY($3) RETURNING body`
		recordProgress = `UPDATE arriving_boxes SET logged = $3 WHERE account = $1 AND source = $2`
	)
	for more := true; more; {
		var modseqs, at, gone []int64
		var sets [][]byte
		err := l.rows(readLog, columns(&modseqs, &at, &sets), l.acct, from.num, to.logged, moveRows)
		if err != nil || len(modseqs) == 0 {
			return err
		}
		for _, set := range sets {
			uids, err := feedcodec.DecodeUIDs(set)
			if err != nil {
				return corrupt(opMove, err)
			}
			gone = append(gone, numbers(uids)...)
		}
		last := modseqs[len(modseqs)-1]
		var bodies []int64
		err = a.write(ctx, func(t *tx) error {
			bodies = nil // the transaction may be repeated
			if err := t.Rows(removeMessages, records.Column(&bodies), a.acct, to.box, gone); err != nil {
				return err
			}
			t.Exec(`DELETE FROM seen WHERE box = $1 AND uid = ANY($2)`, to.box, gone)
			t.Exec(writeLog, a.acct, to.box, modseqs, at, sets)
			t.Exec(recordProgress, a.acct, from.num, last)
			return nil
		})
		if err != nil {
			return err
		}
		a.touch(bodies)
		to.logged = last
		more = len(modseqs) == moveRows
	}
	return nil
}

// copyThreads copies new threads. Threads never change, and are removed only with their account.
func (a *Arrival) copyThreads(ctx context.Context, l *Leaving) error {
	const (
		readAll = `SELECT key, thread FROM threads WHERE account = $1 AND key > $2 ORDER BY key LIMIT $3`
		// Transaction numbers wrap around. So the threads of some very old transactions look new,
		// and are copied again.
		readNew = `SELECT key, thread FROM threads
			WHERE account = $1 AND key > $2 AND (xmin::text::bigint - $4 + 4294967296) % 4294967296 < 2147483648
			ORDER BY key LIMIT $3`
		write = `INSERT INTO threads (account, key, thread)
			SELECT $1, * FROM unnest($2::bytea[], $3::bytea[])
			ON CONFLICT (account, key) DO UPDATE SET thread = excluded.thread
			WHERE threads.thread <> excluded.thread`
	)
	last := []byte{} // nil would be NULL, and select no key
	for more := true; more; {
		var keys, threads [][]byte
		var err error
		if a.since == nil {
			err = l.rows(readAll, columns(&keys, &threads), l.acct, last, moveKeys)
		} else {
			err = l.rows(readNew, columns(&keys, &threads), l.acct, last, moveKeys, int64(*a.since))
		}
		if err != nil {
			return err
		}
		if len(keys) == 0 {
			break
		}
		if err := a.exec(ctx, write, a.acct, keys, threads); err != nil {
			return err
		}
		last = keys[len(keys)-1]
		more = len(keys) == moveKeys
	}
	a.since = new(l.since)
	return nil
}
