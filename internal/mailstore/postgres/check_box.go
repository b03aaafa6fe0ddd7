package postgres

import (
	"fmt"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// A census is the state of a mailbox according to its messages and its expunge log.
type census struct{ semantics.Census }

// The queries of a census for the mailbox with ID $1.
const (
	// In flags, 1 is \Seen and 8 is \Deleted.
	censusCounts = `SELECT count(*), count(*) FILTER (WHERE flags & 1 = 0), count(*) FILTER (WHERE flags & 8 <> 0),
			coalesce(sum(size), 0)::bigint, coalesce(sum(size) FILTER (WHERE flags & 8 <> 0), 0)::bigint,
			coalesce(max(uid), 0), greatest(max(modseq), max(created), 0)
		FROM messages WHERE ` + inBox
	// The number of a body contains the UID of its first message, even if only copies of this
	// message are left. UIDNEXT must be higher, because a new message with this UID could not be
	// stored.
	censusBodyUID = `SELECT coalesce(max(b.body) & 4294967295, 0)
		FROM mailboxes m
			JOIN bodies b ON b.account = m.account AND b.body BETWEEN m.box << 32 AND m.box << 32 | 4294967295
		WHERE m.id = $1`
	censusUIDs     = `SELECT uid FROM messages WHERE ` + inBox + ` ORDER BY uid`
	censusExpunged = `SELECT e.modseq, e.uids FROM mailboxes b, expunged e
		WHERE b.id = $1 AND e.account = b.account AND e.box = b.box
		ORDER BY e.modseq`
)

// take returns the statements that read the census of a mailbox. An earlier statement of the same
// batch must read the mailbox's row into b.
func (n *census) take(id mailbox.ID, b *box) []stmt {
	*n = census{}
	scanCounts := records.Into(
		&n.Counts.Messages, &n.Counts.Unseen, &n.Counts.Deleted,
		&n.Counts.Size, &n.Counts.DeletedSize,
		&n.Highest, &n.ModSeq)
	scanBodyUID := func(r records.Row) error {
		var uid int64
		err := r.Scan(&uid)
		n.Highest = max(n.Highest, imap.UID(uid))
		return err
	}
	scanUID := func(r records.Row) error {
		var uid int64
		err := r.Scan(&uid)
		uidset.Add(&n.Live, imap.UID(uid))
		return err
	}
	scanExpunged := func(r records.Row) error {
		var modseq int64
		var set []byte
		if err := r.Scan(&modseq, &set); err != nil {
			return err
		}
		n.Expunged(mailbox.ModSeq(modseq), set, b.ModSeq)
		return nil
	}
	args := []any{id[:]}
	return []stmt{
		{SQL: censusCounts, Args: args, Scan: scanCounts},
		{SQL: censusBodyUID, Args: args, Scan: scanBodyUID},
		{SQL: censusUIDs, Args: args, Scan: scanUID},
		{SQL: censusExpunged, Args: args, Scan: scanExpunged},
	}
}

// faults compares a mailbox's row with its census and with its last ModSeq in the feed, and returns
// the differences.
func (n *census) faults(b *box, lastInFeed mailbox.ModSeq) []string {
	faults := n.Faults(b.Counts, b.ModSeq, b.floor)
	if lastInFeed > b.ModSeq {
		fault := fmt.Sprintf("HIGHESTMODSEQ is %d, but the feed has a change with modseq %d", b.ModSeq, lastInFeed)
		faults = append(faults, fault)
	}
	return faults
}

// mailbox checks one mailbox in one snapshot, and repairs it.
func (c *checker) mailbox(id mailbox.ID) error {
	b, n := new(box), new(census)
	scan := func(r records.Row) error { return b.scan(r) }
	row := stmt{SQL: boxQuery + `WHERE m.id = $1`, Args: []any{id[:]}, Scan: scan}
	if err := c.read(append([]stmt{row}, n.take(id, b)...)...); err != nil {
		return err
	}
	if b.num == 0 { // deleted meanwhile
		return nil
	}
	faults := n.faults(b, c.fed[id])
	if len(faults) > 0 && c.repair {
		if err := c.repairBox(id); err != nil {
			return err
		}
	}
	for _, f := range faults {
		c.wrong("mailbox %q of %s: %s", b.Name, c.owner(b.Account), f)
	}
	return nil
}

// repairBox corrects the row of a mailbox, if it is still wrong, and empties the expunge log. A
// truncated Change makes all nodes load the mailbox again.
func (c *checker) repairBox(id mailbox.ID) error {
	err := c.s.write(c.ctx, &request{op: opCheck, boxes: []mailbox.ID{id}, reads: true, run: func(t *tx) error {
		b, err := t.box(opCheck, id)
		if err != nil {
			return err
		}
		n := new(census)
		t.queue = append(t.queue, n.take(id, b)...)
		if err := t.flush(); err != nil {
			return err
		}
		if len(n.faults(b, c.fed[id])) == 0 {
			return nil
		}
		n.Counts.UIDNext = b.Counts.UIDNext
		if n.Highest >= b.Counts.UIDNext { // clients may know of further UIDs
			n.Counts.UIDNext = imap.UID(min(int64(n.Highest)+1+uidJump, maxUID))
		}
		b.Counts = n.Counts
		published := max(b.ModSeq, c.fed[id])
		base := mailbox.ModSeq(0)
		if last := max(published, n.ModSeq, n.Logged, b.floor); last > b.ModSeq {
			b.ModSeq = last + modseqJump
			base = b.ModSeq // several changes may have had the same ModSeq, so all messages count as changed
		}
		change := t.next(b)
		change.Prev = published // it follows the last Change in the feed
		change.Truncated = true
		t.Exec(`DELETE FROM expunged WHERE account = $1 AND box = $2`, b.acct, b.num)
		t.Exec(`UPDATE mailboxes SET floor = $3, base = greatest(base, $4) WHERE account = $1 AND box = $2`,
			b.acct, b.num, int64(change.ModSeq), int64(base))
		t.conclude(b, change)
		return nil
	}})
	if mailbox.KindOf(err) == mailbox.NonExistent { // deleted meanwhile
		return nil
	}
	return err
}
