package sqlite

import (
	"bytes"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// bundleStep is the largest number of bundles that one request adds, so that other requests need
// not wait long.
const bundleStep = 4

// summaryColumns are the columns that summarize the entries of a bundle.
const summaryColumns = `last, modseq, some, every, oldest, newest`

// summary returns the values of summaryColumns.
func (b *bundle) summary() []any {
	return []any{uint32(b.last), int64(b.maxModSeq), int(b.anyFlags), int(b.allFlags), b.oldest, b.newest}
}

// mayFillBundle reports whether it is worth looking for a new bundle after a Change. That is so
// once for every bundleSize UIDs, in a mailbox with enough messages.
func mayFillBundle(c *mailbox.Change, bundleSize int) bool {
	if len(c.Added) == 0 || c.Counts.Messages < uint32(bundleSize) {
		return false
	}
	usedBefore := c.Added[0].Start - 1
	usedNow := c.Counts.UIDNext - 1
	return usedBefore/imap.UID(bundleSize) != usedNow/imap.UID(bundleSize)
}

// addBundles adds full bundles of the messages that have none. If more may be left, it leaves them
// to maintenance and returns true.
func (t *tx) addBundles(box int64) (more bool) {
	const insert = `INSERT INTO bundles (` + summaryColumns + `, least, data, box)
		VALUES (?, ?, ?, ?, ?, ?, 0, ?, ?)`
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
		t.Exec(insert, append(b.summary(), b.data, box)...)
	}
	if len(list) < limit {
		return false
	}
	t.Exec(`INSERT OR IGNORE INTO unbundled (box) VALUES (?)`, box)
	return true
}

// unbundledEntries returns the first messages of a box that are in no bundle.
func unbundledEntries(c *sqlite3.Conn, box int64, limit int) ([]bundleEntry, error) {
	end, err := lastBundled(c, box)
	if err != nil {
		return nil, err
	}
	return rowEntries(c, box, end, maxUID, limit)
}

// addMissingBundles is a step of maintenance, for the boxes in the table unbundled. On a full disk
// it does nothing, because bundles only save time.
func (t *tx) addMissingBundles() (more bool, err error) {
	if t.s.reserve.exhausted() {
		return false, nil
	}
	box, found := t.integer(`SELECT box FROM unbundled LIMIT 1`)
	if !found {
		return false, nil
	}
	moreInBox := t.addBundles(box)
	if !moreInBox {
		t.Exec(`DELETE FROM unbundled WHERE box = ?`, box)
	}
	return true, nil
}

// editBundles rewrites the bundles that may have messages of uids. It calls edit with each of their
// entries, also with those outside of uids. edit may change the entry, and says whether it stays.
// The result is the part of uids that is above all bundles.
func (t *tx) editBundles(box int64, uids imap.UIDSet, edit func(*bundleEntry) (keep bool)) (unbundled imap.UIDSet) {
	if t.ready() != nil {
		return nil
	}
	const growth = 16 // bytes: enough for most changes of flags, so that the buffer need not grow
	var buffer []byte
	unbundled, t.err = eachBundle(t.c, box, uids, mailstore.Filter{}, func(old *bundle) error {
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
	return unbundled
}

// replaceBundle writes the edited version of a bundle, unless it is the same. The edited entries
// already include old.minModSeq, so the column least returns to 0.
func replaceBundle(c *sqlite3.Conn, box int64, old, edited *bundle) error {
	const update = `UPDATE bundles
		SET (` + summaryColumns + `, least, data) = (?, ?, ?, ?, ?, ?, 0, ?)
		WHERE box = ? AND last = ?`
	if old.minModSeq == 0 && bytes.Equal(edited.data, old.data) {
		return nil
	}
	if len(edited.data) == 0 {
		return c.Exec(`DELETE FROM bundles WHERE box = ? AND last = ?`, box, uint32(old.last))
	}
	return c.Exec(update, append(edited.summary(), edited.data, box, uint32(old.last))...)
}
