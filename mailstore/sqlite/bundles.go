package sqlite

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/rules"
	"github.com/starling-mail/starling/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/message"
)

// Invariant: the bundles of a box have one entry for each of its rows in the table messages, hidden
// or not, up to their highest UID. New rows get higher UIDs. The flags and the ModSeq of a message
// are in its bundle if it has one, and else in its row.

// allUIDs contains every UID.
var allUIDs = imap.UIDSet{{Start: 1, Stop: maxUID}}

// lastBundled returns the highest UID in the bundles of a box, or 0 if it has none.
func lastBundled(c *sqlite3.Conn, box int64) (last imap.UID, err error) {
	_, err = row(c, `SELECT max(last) FROM bundles WHERE box = ?`, func(r *sqlite3.Stmt) { last = imap.UID(r.Int(0)) }, box)
	return last, err
}

// load reads into b the first bundle that ends at the UID from or above it, and that may have
// messages that pass the filter. It reuses the memory of b.
func (b *bundle) load(c *sqlite3.Conn, box int64, from imap.UID, only mailstore.Filter) (found bool, err error) {
	const query = `SELECT last, least, data FROM bundles WHERE box = ?1 AND last >= ?2
		AND modseq >= ?3 AND some & ?4 = ?4 AND every & ?5 = 0 AND newest >= ?6 AND oldest < ?7
		ORDER BY last LIMIT 1`
	since := cmp.Or(only.Since, math.MinInt64)
	before := cmp.Or(only.Before, math.MaxInt64)
	return row(c, query, func(r *sqlite3.Stmt) {
		b.last = imap.UID(r.Int(0))
		b.minModSeq = mailbox.ModSeq(r.Int(1))
		b.data = append(b.data[:0], r.Bytes(2)...)
	}, box, uint32(from), int64(only.ModSeq), int(only.With), int(only.Without), since, before)
}

// eachBundle calls visit with the bundles that may have messages of uids that pass the filter. It
// returns the part of uids that is above all bundles.
func eachBundle(c *sqlite3.Conn, box int64, uids imap.UIDSet, only mailstore.Filter, visit func(*bundle) error) (rest imap.UIDSet, err error) {
	end, err := lastBundled(c, box)
	if err != nil || end == 0 {
		return uids, err
	}
	var b bundle
	done := imap.UID(0) // the bundles up to this UID were visited or skipped
	for _, r := range uids {
		if r.Start > end {
			break
		}
		for done < min(r.Stop, end) {
			found, err := b.load(c, box, max(r.Start, done+1), only)
			if err != nil {
				return nil, err
			}
			if !found {
				done = end
				break
			}
			done = b.last
			if err := visit(&b); err != nil {
				return nil, err
			}
		}
	}
	return uidset.Above(uids, end), nil
}

// scanBundles calls visit with the bundled messages of uids that pass the filter, in ascending order.
// It returns the part of uids that is above all bundles.
func scanBundles(c *sqlite3.Conn, box int64, uids imap.UIDSet, only mailstore.Filter, visit func(*bundleEntry) error) (rest imap.UIDSet, err error) {
	return eachBundle(c, box, uids, only, func(b *bundle) error {
		return b.each(func(e *bundleEntry) error {
			for len(uids) > 0 && uids[0].Stop < e.UID {
				uids = uids[1:]
			}
			wanted := len(uids) > 0 && uids[0].Start <= e.UID
			if !wanted || !only.Passes(e.Flags.System, e.ModSeq, e.received, e.sent) {
				return nil
			}
			return visit(e)
		})
	})
}

// entryColumns are the columns of the table messages that bundleEntry.scan reads.
const entryColumns = `m.uid, m.modseq, m.size, m.body, m.flags, m.keywords, m.created`

func (e *bundleEntry) scan(r *sqlite3.Stmt) {
	e.Message = rules.Message{
		UID:    imap.UID(r.Int(0)),
		ModSeq: mailbox.ModSeq(r.Int(1)),
		Size:   r.Int(2),
		Body:   r.Int(3),
		Flags:  mailbox.Flags{System: mailbox.SystemFlags(r.Int(4)), Keywords: r.Text(5)},
	}
	e.created = mailbox.ModSeq(r.Int(6))
}

// each calls visit with the visible messages of uids in ascending order, bundled or not. Of the filter,
// only With and ModSeq may be set. The entries may lack their dates.
func (b *box) each(c *sqlite3.Conn, uids imap.UIDSet, only mailstore.Filter, visit func(*bundleEntry) error) error {
	const query = `SELECT ` + entryColumns + ` FROM messages m
		WHERE box = ?1 AND uid BETWEEN ?2 AND ?3 AND flags & ?4 = ?4 AND modseq >= ?5 ORDER BY uid`
	unbundled, err := scanBundles(c, b.num, b.visible(uids), only, visit)
	if err != nil {
		return err
	}
	var e bundleEntry
	visitRow := func(r *sqlite3.Stmt) error {
		e.scan(r)
		return visit(&e)
	}
	for _, r := range unbundled {
		err := rows(c, query, visitRow, b.num, uint32(r.Start), uint32(r.Stop), int(only.With), int64(only.ModSeq))
		if err != nil {
			return err
		}
	}
	return nil
}

// rewrite calls edit with all entries of the bundles that have messages of uids. The function may
// change the entry, and returns false to remove it. The result is the part of uids above all bundles.
func (t *tx) rewrite(box int64, uids imap.UIDSet, edit func(*bundleEntry) bool) (rest imap.UIDSet) {
	if t.ready() != nil {
		return nil
	}
	const growth = 16 // bytes: enough for most changes of flags, so that the buffer need not grow
	var buffer []byte
	rest, t.err = eachBundle(t.c, box, uids, mailstore.Filter{}, func(old *bundle) error {
		edited := bundle{data: slices.Grow(buffer[:0], len(old.data)+growth)}
		err := old.each(func(e *bundleEntry) error {
			keep := edit(e)
			if keep {
				edited.add(e)
			}
			return nil
		})
		if err != nil {
			return err
		}
		buffer = edited.data
		return replaceBundle(t.c, box, old, &edited)
	})
	return rest
}

// replaceBundle writes the edited version of a bundle, unless it is the same.
func replaceBundle(c *sqlite3.Conn, box int64, old, edited *bundle) error {
	const update = `UPDATE bundles SET (` + bundleColumns + `, least, data) = (?, ?, ?, ?, ?, ?, 0, ?) WHERE box = ? AND last = ?`
	if old.minModSeq == 0 && bytes.Equal(edited.data, old.data) {
		return nil
	}
	if len(edited.data) == 0 {
		return c.Exec(`DELETE FROM bundles WHERE box = ? AND last = ?`, box, uint32(old.last))
	}
	return c.Exec(update, edited.values(edited.data, box, uint32(old.last))...)
}

// bundleColumns are the columns that describe the entries of a bundle.
const bundleColumns = `last, modseq, some, every, oldest, newest`

// values returns the values of bundleColumns, followed by others.
func (b *bundle) values(others ...any) []any {
	return append([]any{uint32(b.last), int64(b.maxModSeq), int(b.anyFlags), int(b.allFlags), b.oldest, b.newest}, others...)
}

// rowEntries reads the entries of at most n messages from their rows, with their dates.
func rowEntries(c *sqlite3.Conn, box int64, above, last imap.UID, n int) ([]bundleEntry, error) {
	var header message.SortData
	return collect(c, `SELECT `+entryColumns+`, m.received, m.zone, c.structure FROM messages m LEFT JOIN contents c ON c.body = m.body
		WHERE m.box = ? AND m.uid > ? AND m.uid <= ? ORDER BY m.uid LIMIT ?`, func(r *sqlite3.Stmt) bundleEntry {
		_ = message.DecodeSortData(r.Bytes(9), &header) // a damaged message has no date
		e := bundleEntry{received: r.Int(7), zone: r.Int(8), sent: header.Date.Unix()}
		e.scan(r)
		return e
	}, box, uint32(above), uint32(last), n)
}

// bundleStep is the largest number of bundles that one request adds.
const bundleStep = 4

// bundle adds full bundles of the messages that have none. If more may be left, it leaves them to
// maintenance and returns true.
func (t *tx) bundle(box int64) (more bool) {
	if t.ready() != nil {
		return false
	}
	size := t.s.o.bundleSize
	limit := bundleStep * size
	var list []bundleEntry
	list, t.err = unbundledEntries(t.c, box, limit)
	for entries := range slices.Chunk(list, size) {
		if len(entries) < size {
			break
		}
		var b bundle
		for i := range entries {
			b.add(&entries[i])
		}
		t.Exec(`INSERT INTO bundles (`+bundleColumns+`, least, data, box) VALUES (?, ?, ?, ?, ?, ?, 0, ?, ?)`, b.values(b.data, box)...)
	}
	if len(list) < limit {
		return false
	}
	t.Exec(`INSERT OR IGNORE INTO unbundled (box) VALUES (?)`, box)
	return true
}

// unbundledEntries returns the first messages of a box that are in no bundle, at most n.
func unbundledEntries(c *sqlite3.Conn, box int64, n int) ([]bundleEntry, error) {
	end, err := lastBundled(c, box)
	if err != nil {
		return nil, err
	}
	return rowEntries(c, box, end, maxUID, n)
}

// bundleMore is a step of maintenance. On a full disk it waits, because bundles only save time.
func (t *tx) bundleMore() (more bool, err error) {
	if t.s.reserve.exhausted() {
		return false, nil
	}
	var box int64
	found := t.row(`SELECT box FROM unbundled LIMIT 1`, func(r *sqlite3.Stmt) { box = r.Int(0) })
	if !found {
		return false, nil
	}
	moreInBox := t.bundle(box)
	if !moreInBox {
		t.Exec(`DELETE FROM unbundled WHERE box = ?`, box)
	}
	return true, nil
}
