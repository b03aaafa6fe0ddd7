package sqlite

import (
	"cmp"
	"math"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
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

// load reads into b the first bundle that ends at start or above it, and that may have messages
// that pass the filter. It reuses the memory of b.
func (b *bundle) load(c *sqlite3.Conn, box int64, start imap.UID, only mailstore.Filter) (found bool, err error) {
	const query = `SELECT last, least, data FROM bundles
		WHERE box = ?1 AND last >= ?2
			AND modseq >= ?3
			AND some & ?4 = ?4 AND every & ?5 = 0
			AND newest >= ?6 AND oldest < ?7
		ORDER BY last LIMIT 1`
	since := cmp.Or(only.Since, math.MinInt64)
	before := cmp.Or(only.Before, math.MaxInt64)
	return row(c, query, func(r *sqlite3.Stmt) {
		b.last = imap.UID(r.Int(0))
		b.minModSeq = mailbox.ModSeq(r.Int(1))
		b.data = append(b.data[:0], r.Bytes(2)...)
	}, box, uint32(start), int64(only.ModSeq), int(only.With), int(only.Without), since, before)
}

// eachBundle calls visit with the bundles that may have messages of uids that pass the filter. It
// returns the part of uids that is above all bundles.
func eachBundle(
	c *sqlite3.Conn, box int64, uids imap.UIDSet, only mailstore.Filter, visit func(*bundle) error,
) (unbundled imap.UIDSet, err error) {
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

// eachBundled calls visit with the bundled messages of uids that pass the filter, in ascending
// order. It returns the part of uids that is above all bundles.
func eachBundled(
	c *sqlite3.Conn, box int64, uids imap.UIDSet, only mailstore.Filter, visit func(*bundleEntry) error,
) (unbundled imap.UIDSet, err error) {
	ahead := uids // the ranges that the entries have not passed yet
	return eachBundle(c, box, uids, only, func(b *bundle) error {
		return b.each(func(e *bundleEntry) error {
			for len(ahead) > 0 && ahead[0].Stop < e.UID {
				ahead = ahead[1:]
			}
			wanted := len(ahead) > 0 && ahead[0].Start <= e.UID
			if !wanted || !only.Passes(e.Flags.System, e.ModSeq, e.received, e.sent) {
				return nil
			}
			return visit(e)
		})
	})
}

// entryColumns are the columns of the table messages that bundleEntry.scan reads.
const entryColumns = `m.uid, m.modseq, m.size, m.body, m.flags, m.keywords, m.created`

// scan reads a row that begins with entryColumns. It leaves the dates unchanged.
func (e *bundleEntry) scan(r *sqlite3.Stmt) {
	e.Message = semantics.Message{
		UID:    imap.UID(r.Int(0)),
		ModSeq: mailbox.ModSeq(r.Int(1)),
		Size:   r.Int(2),
		Body:   r.Int(3),
		Flags:  mailbox.Flags{System: mailbox.SystemFlags(r.Int(4)), Keywords: r.Text(5)},
	}
	e.created = mailbox.ModSeq(r.Int(6))
}

// eachMessage calls visit with the visible messages of uids in ascending order, bundled or not. Of
// the filter, only With and ModSeq may be set. The entries may lack their dates.
func (b *box) eachMessage(c *sqlite3.Conn, uids imap.UIDSet, only mailstore.Filter, visit func(*bundleEntry) error) error {
	const query = `SELECT ` + entryColumns + ` FROM messages m
		WHERE box = ?1 AND uid BETWEEN ?2 AND ?3 AND flags & ?4 = ?4 AND modseq >= ?5
		ORDER BY uid`
	unbundled, err := eachBundled(c, b.num, b.visible(uids), only, visit)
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

// rowEntries reads entries with their dates from the table messages: at most limit, with UIDs above
// after and up to last.
func rowEntries(c *sqlite3.Conn, box int64, after, last imap.UID, limit int) ([]bundleEntry, error) {
	const query = `SELECT ` + entryColumns + `, m.received, m.zone, c.structure
		FROM messages m LEFT JOIN contents c ON c.body = m.body
		WHERE m.box = ? AND m.uid > ? AND m.uid <= ?
		ORDER BY m.uid LIMIT ?`
	const ( // the columns after entryColumns
		received = 7 + iota
		zone
		structure
	)
	var header message.SortData
	return collect(c, query, func(r *sqlite3.Stmt) (e bundleEntry) {
		e.scan(r)
		e.received = r.Int(received)
		e.zone = r.Int(zone)
		_ = message.DecodeSortData(r.Bytes(structure), &header) // a damaged message has no date
		e.sent = header.Date.Unix()
		return e
	}, box, uint32(after), uint32(last), limit)
}
