package postgres

import (
	"cmp"
	"context"
	"encoding/hex"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// inBox is a condition that selects the messages of the mailbox with ID $1.
const inBox = `account = (SELECT account FROM mailboxes WHERE id = $1)
	AND box = (SELECT box FROM mailboxes WHERE id = $1)`

const (
	// uidSet has the stored UIDs of the mailbox with ID $1, if the expunge log reaches back to them.
	uidSet = ` FROM uid_sets WHERE mailbox = $1 AND modseq >= (SELECT floor FROM mailboxes WHERE id = $1)`
	// uidSetAfter is the number of new and expunged messages from which on Snapshot stores the UIDs.
	uidSetAfter = 1000
	// extendDates adds rows to uid_dates for the messages after its last row: one for each block of
	// 1024 UIDs, with the latest INTERNALDATE up to there.
	extendDates = `WITH last AS (SELECT uid, latest FROM uid_dates WHERE mailbox = $1 ORDER BY uid DESC LIMIT 1)
		INSERT INTO uid_dates (mailbox, uid, latest)
		SELECT $1, max(uid), greatest((SELECT latest FROM last), max(max(received)) OVER (ORDER BY uid / 1024))
		FROM messages WHERE ` + inBox + ` AND uid > coalesce((SELECT uid FROM last), 0)
		GROUP BY uid / 1024
		ON CONFLICT DO NOTHING`
)

// The queries of Snapshot for the mailbox with ID $1. Without stored UIDs, all messages count as
// added.
const (
	linesQuery        = `SELECT s.line, m.ended_line, m.ended FROM store s, mailboxes m WHERE m.id = $1`
	storedUIDsQuery   = `SELECT uids` + uidSet
	expungedUIDsQuery = `SELECT uids FROM expunged WHERE ` + inBox + ` AND modseq > (SELECT modseq` + uidSet + `)`
	// addedUIDsQuery returns ranges: consecutive UIDs have the same distance from their row
	// numbers.
	addedUIDsQuery = `SELECT min(uid), max(uid) FROM (SELECT uid, uid - row_number() OVER (ORDER BY uid) AS distance
		FROM messages WHERE ` + inBox + ` AND uid >= coalesce((SELECT uidnext` + uidSet + `), 0)) AS m
		GROUP BY distance ORDER BY 1`
	firstUnseenQuery = `SELECT uid FROM messages WHERE ` + inBox + isUnseen + `
		AND (SELECT unseen FROM mailboxes WHERE id = $1) > 0 ORDER BY uid LIMIT 1`
)

// Snapshot implements mailstore.Mailboxes, in one round trip. For a large mailbox it stores the
// UIDs from time to time, so that later calls on all nodes read only the changes.
func (s *Store) Snapshot(ctx context.Context, id mailbox.ID) (*mailstore.Snapshot, error) {
	const op = "open mailbox"
	var (
		b      box
		stored []byte      // the encoded UIDs in uid_sets, or nil
		gone   imap.UIDSet // expunged since then
		added  int64       // number of messages added since then
	)
	snap := new(mailstore.Snapshot)
	scanBox := func(r records.Row) error { return b.scan(r, &b.Subscribed) }
	scanRange := func(r records.Row) error {
		var first, last int64
		err := r.Scan(&first, &last)
		snap.UIDs.AddRange(imap.UID(first), imap.UID(last))
		added += last - first + 1
		return err
	}
	args := []any{id[:]}
	line := s.line.Load()
	err := s.readJumped(ctx, op, jumpMailbox(id), inSnapshot([]stmt{
		{SQL: subscribedQuery + `WHERE m.id = $1`, Args: args, Scan: scanBox},
		{SQL: linesQuery, Args: args, Scan: records.Into(&snap.Line, &snap.EndedLine, &snap.Ended)},
		{SQL: storedUIDsQuery, Args: args, Scan: records.Into(&stored)},
		{SQL: expungedUIDsQuery, Args: args, Scan: addUIDs(op, &gone)},
		{SQL: addedUIDsQuery, Args: args, Scan: scanRange},
		{SQL: firstUnseenQuery, Args: args, Scan: records.Into(&snap.FirstUnseen)},
	}))
	if err != nil {
		return nil, err
	}
	if b.num == 0 {
		return nil, refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	if snap.Line != line { // another node has begun a jump, and the mailbox may not have made it yet
		s.follow(hex.EncodeToString(s.system[:]), int64(snap.Line))
		return s.Snapshot(ctx, id)
	}
	snap.Info = b.Info
	snap.Floor = b.floor
	snap.Keywords = b.keywords
	earlier, _ := feedcodec.DecodeUIDs(stored) // damage shows in the number of messages
	snap.UIDs = uidset.Subtract(uidset.Merge(append(earlier, snap.UIDs...)), gone)

	consistent := uidset.Count(snap.UIDs) == b.Counts.Messages
	if !consistent && stored != nil {
		if err := s.exec(ctx, op, `DELETE FROM uid_sets WHERE mailbox = $1`, id[:]); err != nil {
			return nil, err
		}
		return s.Snapshot(ctx, id)
	}
	if consistent && added+int64(uidset.Count(gone)) >= uidSetAfter {
		s.storeUIDs(ctx, op, &b, snap.UIDs)
	}
	return snap, nil
}

// storeUIDs stores the UIDs of a mailbox for later calls of Snapshot. An error or a crash only
// makes the next call read more, so storeUIDs does not wait for the disk.
func (s *Store) storeUIDs(ctx context.Context, op string, b *box, uids imap.UIDSet) {
	const upsert = `INSERT INTO uid_sets (mailbox, modseq, uidnext, uids) VALUES ($1, $2, $3, $4)
		ON CONFLICT (mailbox) DO UPDATE SET modseq = $2, uidnext = $3, uids = $4`
	_ = s.read(ctx, op, []stmt{
		{SQL: asyncCommit},
		{SQL: extendDates, Args: []any{b.ID[:]}},
		{SQL: upsert, Args: []any{b.ID[:], int64(b.ModSeq), int64(b.Counts.UIDNext), uidset.AppendEncoded(nil, uids)}},
	})
}

// addUIDs returns a function for a statement whose rows are encoded sets of UIDs. It adds them to
// set.
func addUIDs(op string, set *imap.UIDSet) func(records.Row) error {
	return func(r records.Row) error {
		var encoded []byte
		if err := r.Scan(&encoded); err != nil {
			return err
		}
		uids, err := feedcodec.DecodeUIDs(encoded)
		if err != nil {
			return corrupt(op, err)
		}
		set.AddSet(uids)
		return nil
	}
}

// The queries of ChangesSince for the mailbox with ID $1 and the ModSeq $2.
const (
	// The index messages_by_modseq is on -box.
	changedSinceQuery = `SELECT m.uid, m.created, m.flags, m.keywords FROM mailboxes b, messages m
		WHERE b.id = $1 AND b.floor <= $2 AND -m.box = -b.box AND m.modseq > $2`
	expungedSinceQuery = `SELECT e.uids FROM mailboxes b, expunged e
		WHERE b.id = $1 AND b.floor <= $2 AND e.account = b.account AND e.box = b.box AND e.modseq > $2
		ORDER BY e.modseq`
)

// ChangesSince implements mailstore.Mailboxes. Its cost depends on the number of changes, not on
// the size of the mailbox.
func (s *Store) ChangesSince(ctx context.Context, id mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, bool, error) {
	const op = "read changes"
	type live struct {
		uid   imap.UID
		added bool
		flags mailbox.Flags
	}
	var b box
	var line int64
	var list []live
	var gone imap.UIDSet
	words := semantics.Words{}
	// No ModSeq is higher than this, and PostgreSQL has only signed integers.
	after := int64(min(since, math.MaxInt64))
	scanBox := func(r records.Row) error { return b.scan(r) }
	scanChanged := func(r records.Row) error {
		var uid, created int64
		var flags int16
		var keywords []byte
		err := r.Scan(&uid, &created, &flags, &keywords)
		list = append(list, live{
			uid:   imap.UID(uid),
			added: created > after,
			flags: mailbox.Flags{System: mailbox.SystemFlags(flags), Keywords: words.Text(keywords)},
		})
		return err
	}
	args := []any{id[:], after}
	if err := s.readJumped(ctx, op, jumpMailbox(id), inSnapshot([]stmt{
		{SQL: boxQuery + `WHERE m.id = $1`, Args: []any{id[:]}, Scan: scanBox},
		{SQL: `SELECT line FROM store`, Scan: records.Into(&line)},
		{SQL: changedSinceQuery, Args: args, Scan: scanChanged},
		{SQL: expungedSinceQuery, Args: args, Scan: addUIDs(op, &gone)},
	})); err != nil {
		return nil, false, err
	}
	if b.num == 0 {
		return nil, false, refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	if since < b.floor || since > b.ModSeq {
		return nil, false, nil
	}
	c := &mailbox.Change{
		Mailbox:  b.ID,
		Account:  b.Account,
		Line:     uint64(line),
		Prev:     since,
		ModSeq:   b.ModSeq,
		Counts:   b.Counts,
		Expunged: gone,
	}
	slices.SortFunc(list, func(x, y live) int { return cmp.Compare(x.uid, y.uid) })
	var flags semantics.Flagging
	for _, m := range list {
		if m.added {
			uidset.Add(&c.Added, m.uid)
		}
		flags.Add(m.uid, m.flags)
	}
	c.Flags = flags.Changes()
	if b.PrivateSeen && since < b.ModSeq {
		if complete, err := s.seenSince(ctx, op, &b, c); err != nil || !complete {
			return nil, false, err
		}
	}
	return c, true, nil
}
