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

// eachBundle calls visit with the bundles that may have messages of uids that pass the filter. It
// returns the part of uids that is above all bundles.
func eachBundle(c *sqlite3.Conn, box int64, uids imap.UIDSet, only mailstore.Filter, visit func(*bundle) error) (rest imap.UIDSet, err error) {
	var end imap.UID
	if _, err := row(c, `SELECT max(last) FROM bundles WHERE box = ?`, func(r *sqlite3.Stmt) { end = imap.UID(r.Int(0)) }, box); err != nil || end == 0 {
		return uids, err
	}
	var b bundle
	for _, r := range uids {
		for r.Start <= end && b.last < min(r.Stop, end) {
			found, err := row(c, `SELECT last, least, data FROM bundles WHERE box = ?1 AND last >= ?2
				AND modseq >= ?3 AND some & ?4 = ?4 AND every & ?5 = 0 AND newest >= ?6 AND oldest < ?7 ORDER BY last LIMIT 1`, func(r *sqlite3.Stmt) {
				b.last, b.least, b.data = imap.UID(r.Int(0)), mailbox.ModSeq(r.Int(1)), append(b.data[:0], r.Bytes(2)...)
			}, box, uint32(max(r.Start, b.last+1)), int64(only.ModSeq), int(only.With), int(only.Without), cmp.Or(only.Since, math.MinInt64), cmp.Or(only.Before, math.MaxInt64))
			if found {
				err = visit(&b)
			} else {
				b.last = end
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return uidset.Above(uids, end), nil
}

// scanBundles calls visit with the bundled messages of uids that pass the filter, in ascending order.
// It returns the part of uids that is above all bundles.
func scanBundles(c *sqlite3.Conn, box int64, uids imap.UIDSet, only mailstore.Filter, visit func(*entry) error) (rest imap.UIDSet, err error) {
	return eachBundle(c, box, uids, only, func(b *bundle) error {
		return b.each(func(e *entry) error {
			for len(uids) > 0 && uids[0].Stop < e.UID {
				uids = uids[1:]
			}
			if len(uids) == 0 || e.UID < uids[0].Start || !only.Passes(e.Flags.System, e.ModSeq, e.received, e.sent) {
				return nil
			}
			return visit(e)
		})
	})
}

// entryColumns are the columns of the table messages that entry.scan reads.
const entryColumns = `m.uid, m.modseq, m.size, m.body, m.flags, m.keywords, m.created`

func (e *entry) scan(r *sqlite3.Stmt) {
	e.Message = rules.Message{UID: imap.UID(r.Int(0)), ModSeq: mailbox.ModSeq(r.Int(1)), Size: r.Int(2), Body: r.Int(3),
		Flags: mailbox.Flags{System: mailbox.SystemFlags(r.Int(4)), Keywords: r.Text(5)}}
	e.created = mailbox.ModSeq(r.Int(6))
}

// each calls visit with the visible messages of uids in ascending order, bundled or not. Of the filter,
// only With and ModSeq may be set. The entries may lack their dates.
func (b *box) each(c *sqlite3.Conn, uids imap.UIDSet, only mailstore.Filter, visit func(*entry) error) error {
	rest, err := scanBundles(c, b.num, b.visible(uids), only, visit)
	var e entry
	for i := 0; i < len(rest) && err == nil; i++ {
		err = rows(c, `SELECT `+entryColumns+` FROM messages m WHERE box = ?1 AND uid BETWEEN ?2 AND ?3 AND flags & ?4 = ?4 AND modseq >= ?5 ORDER BY uid`, func(r *sqlite3.Stmt) error {
			e.scan(r)
			return visit(&e)
		}, b.num, uint32(rest[i].Start), uint32(rest[i].Stop), int(only.With), int64(only.ModSeq))
	}
	return err
}

// rewrite calls edit with all entries of the bundles that have messages of uids. The function may
// change the entry, and returns false to remove it. The result is the part of uids above all bundles.
func (t *tx) rewrite(box int64, uids imap.UIDSet, edit func(*entry) bool) (rest imap.UIDSet) {
	if t.ready() != nil {
		return nil
	}
	var b bundle
	rest, t.err = eachBundle(t.c, box, uids, mailstore.Filter{}, func(old *bundle) error {
		b = bundle{data: slices.Grow(b.data[:0], len(old.data)+16)}
		err := old.each(func(e *entry) error {
			if edit(e) {
				b.add(e)
			}
			return nil
		})
		switch {
		case err != nil || old.least == 0 && bytes.Equal(b.data, old.data):
			return err
		case b.last == 0:
			return t.c.Exec(`DELETE FROM bundles WHERE box = ? AND last = ?`, box, uint32(old.last))
		}
		return t.c.Exec(`UPDATE bundles SET (`+bundleColumns+`, least, data) = (?, ?, ?, ?, ?, ?, 0, ?) WHERE box = ? AND last = ?`, b.values(b.data, box, uint32(old.last))...)
	})
	return rest
}

// bundleColumns are the columns that describe the entries of a bundle.
const bundleColumns = `last, modseq, some, every, oldest, newest`

// values returns the values of bundleColumns, followed by others.
func (b *bundle) values(others ...any) []any {
	return append([]any{uint32(b.last), int64(b.modseq), int(b.some), int(b.every), b.oldest, b.newest}, others...)
}

// rowEntries reads the entries of at most n messages from their rows, with their dates.
func rowEntries(c *sqlite3.Conn, box int64, above, last imap.UID, n int) ([]entry, error) {
	var header message.SortData
	return collect(c, `SELECT `+entryColumns+`, m.received, m.zone, c.structure FROM messages m LEFT JOIN contents c ON c.body = m.body
		WHERE m.box = ? AND m.uid > ? AND m.uid <= ? ORDER BY m.uid LIMIT ?`, func(r *sqlite3.Stmt) entry {
		_ = message.DecodeSortData(r.Bytes(9), &header) // a damaged message has no date
		e := entry{received: r.Int(7), zone: r.Int(8), sent: header.Date.Unix()}
		e.scan(r)
		return e
	}, box, uint32(above), uint32(last), n)
}

// bundleStep is the largest number of bundles that one request adds.
const bundleStep = 4

// bundle adds full bundles of the messages that have none. If more may be left, it leaves them to
// maintenance and returns true.
func (t *tx) bundle(box int64) (more bool) {
	var end imap.UID
	var list []entry
	size := t.s.o.bundleSize
	if t.row(`SELECT max(last) FROM bundles WHERE box = ?`, func(r *sqlite3.Stmt) { end = imap.UID(r.Int(0)) }, box) {
		list, t.err = rowEntries(t.c, box, end, maxUID, bundleStep*size)
	}
	for entries := range slices.Chunk(list[:len(list)/size*size], size) {
		var b bundle
		for i := range entries {
			b.add(&entries[i])
		}
		t.Exec(`INSERT INTO bundles (`+bundleColumns+`, least, data, box) VALUES (?, ?, ?, ?, ?, ?, 0, ?, ?)`, b.values(b.data, box)...)
	}
	if more = len(list) == bundleStep*size; more {
		t.Exec(`INSERT OR IGNORE INTO unbundled (box) VALUES (?)`, box)
	}
	return more
}

// bundleMore is a step of maintenance. On a full disk it waits, because bundles only save time.
func (t *tx) bundleMore() (more bool, err error) {
	var box int64
	more = !t.s.reserve.exhausted() && t.row(`SELECT box FROM unbundled LIMIT 1`, func(r *sqlite3.Stmt) { box = r.Int(0) })
	if more && !t.bundle(box) {
		t.Exec(`DELETE FROM unbundled WHERE box = ?`, box)
	}
	return more, nil
}
