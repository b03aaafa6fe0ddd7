package sqlite

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// The rows of a message may exist before the message becomes visible, and for a while after its
// removal. The table hidden lists such messages. So a large change can consist of many small
// transactions, and a last one that makes the whole change visible.

// hiddenColumn is a column for queries: the hidden messages of the mailbox with the number m.box.
const hiddenColumn = `(SELECT h.uids FROM hidden h WHERE h.box = m.box)`

// hiddenUIDs decodes hiddenColumn. An invalid value hides no messages.
func hiddenUIDs(b []byte) imap.UIDSet {
	if len(b) == 0 {
		return nil
	}
	uids, _, _ := uidset.Decode(b)
	return uids
}

// visible returns uids without the hidden ones.
func (b *box) visible(uids imap.UIDSet) imap.UIDSet {
	if len(b.hidden) == 0 {
		return uids
	}
	return uidset.Subtract(uids, b.hidden)
}

// passHidden raises UIDNEXT above the hidden UIDs, which no new message may get.
func (b *box) passHidden() {
	if n := len(b.hidden); n > 0 {
		b.Counts.UIDNext = max(b.Counts.UIDNext, b.hidden[n-1].Stop+1)
	}
}

// hide hides messages of a box.
func (t *tx) hide(b *box, uids imap.UIDSet) {
	t.saveHidden(b, uidset.Merge(slices.Concat(b.hidden, uids)))
}

// reveal makes hidden messages of a box visible.
func (t *tx) reveal(b *box, uids imap.UIDSet) {
	t.saveHidden(b, uidset.Subtract(b.hidden, uids))
}

func (t *tx) saveHidden(b *box, uids imap.UIDSet) {
	b.hidden = uids
	if len(uids) == 0 {
		t.Exec(`DELETE FROM hidden WHERE box = ?`, b.num)
		return
	}
	t.Exec(`INSERT INTO hidden (box, uids) VALUES (?1, ?2)
		ON CONFLICT (box) DO UPDATE SET uids = ?2`,
		b.num, uidset.AppendEncoded(nil, uids))
}

// clearHidden deletes the rows of some hidden messages. It leaves out mailboxes that a large change
// is using.
func (t *tx) clearHidden() (more bool, err error) {
	var b box // the first one without a lock
	err = t.rows(`SELECT box, uids FROM hidden`, func(r *sqlite3.Stmt) error {
		if b.num == 0 && t.s.boxLocks.of(r.Int(0)) == nil {
			b.num = r.Int(0)
			b.hidden = hiddenUIDs(r.Bytes(1))
		}
		return nil
	})
	if err != nil || b.num == 0 {
		return false, err
	}
	return true, t.dropHidden(&b)
}

// dropHidden deletes the rows of some hidden messages of a box.
func (t *tx) dropHidden(b *box) error {
	const nextMessages = `SELECT uid, body FROM messages WHERE box = ? AND uid BETWEEN ? AND ? ORDER BY uid LIMIT ?`
	var gone imap.UIDSet
	var bodies []int64
	for _, r := range b.hidden {
		room := maintenanceStep - len(bodies)
		if room == 0 || len(gone) == maintenanceStep {
			break
		}
		err := t.rows(nextMessages, func(m *sqlite3.Stmt) error {
			bodies = append(bodies, m.Int(1))
			if len(bodies) == maintenanceStep { // the next step continues in this range
				r.Stop = imap.UID(m.Int(0))
			}
			return nil
		}, b.num, uint32(r.Start), uint32(r.Stop), room)
		if err != nil {
			return err
		}
		gone = append(gone, r)
	}
	t.remove(b.num, gone)
	for _, body := range bodies {
		t.release(body)
	}
	t.reveal(b, gone)
	return nil
}
