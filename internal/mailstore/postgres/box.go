package postgres

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// A box is a row of the table mailboxes.
type box struct {
	num, acct int64 // mailboxes.box and account
	mailstore.Info
	floor    mailbox.ModSeq
	keywords []string           // replaced by a new slice when it changes
	was      figures            // the values in the database
	add      mailbox.QuotaUsage // added to the account's usage by a guess (see tx)
}

// figures are the columns of a box that change with its messages.
type figures struct {
	modseq      mailbox.ModSeq
	counts      mailbox.Counts
	uidValidity uint32
	keywords    []string
}

// boxQuery reads boxes, and subscribedQuery also their subscriptions. A WHERE clause must follow.
const (
	boxQuery        = boxColumns + boxTables
	subscribedQuery = boxColumns + `, ` + isSubscribed + boxTables

	boxColumns = `SELECT m.box, m.account, m.id, a.id, m.name, m.use,
		m.uidvalidity, m.uidnext, m.modseq, m.floor, m.recent_from,
		m.messages, m.unseen, m.deleted, m.size, m.deleted_size,
		m.keywords, m.private_seen`
	isSubscribed = `EXISTS (SELECT FROM subscriptions s WHERE s.account = m.account AND s.name = m.name)`
	boxTables    = ` FROM mailboxes m JOIN accounts a ON a.account = m.account `
)

// scan reads a row of boxQuery into b, and any further columns into more.
func (b *box) scan(r records.Row, more ...any) error {
	var use string
	var uidValidity, uidNext, modSeq, floor, recentFrom, messages, unseen, deleted int64
	dest := []any{
		&b.num, &b.acct, records.ID(b.ID[:]), records.ID(b.Account[:]), &b.Name, &use,
		&uidValidity, &uidNext, &modSeq, &floor, &recentFrom,
		&messages, &unseen, &deleted, &b.Counts.Size, &b.Counts.DeletedSize,
		&b.keywords, &b.PrivateSeen,
	}
	if err := r.Scan(append(dest, more...)...); err != nil {
		return err
	}
	b.SpecialUse = semantics.ParseUse(use)
	b.UIDValidity = uint32(uidValidity)
	b.ModSeq, b.floor = mailbox.ModSeq(modSeq), mailbox.ModSeq(floor)
	b.RecentFrom = imap.UID(recentFrom)
	b.Counts.Messages, b.Counts.Unseen, b.Counts.Deleted = uint32(messages), uint32(unseen), uint32(deleted)
	b.Counts.UIDNext = imap.UID(uidNext)
	b.was = b.figures()
	return nil
}

func (b *box) figures() figures { return figures{b.ModSeq, b.Counts, b.UIDValidity, b.keywords} }

// changed reports whether the row must be written.
func (b *box) changed() bool {
	return b.ModSeq != b.was.modseq || b.Counts != b.was.counts || b.UIDValidity != b.was.uidValidity
}

// reset sets the figures of b back to the values in the database.
func (b *box) reset() {
	b.ModSeq = b.was.modseq
	b.Counts = b.was.counts
	b.UIDValidity = b.was.uidValidity
	b.keywords = b.was.keywords
}

// keywords returns the limits of keywords.
func (o *Options) keywords() semantics.Keywords {
	return semantics.Keywords{Number: o.MaxKeywords, Length: o.KeywordLength, Size: o.KeywordSize}.WithDefaults()
}

// save returns the statement that writes a box. It fails if the row is not as the transaction knows
// it: in a guess (see tx), another node may have changed the row, or removed the account, which
// changes the ID. The condition with ANY keeps all plans from reading other mailboxes.
func (t *tx) save(b *box) stmt {
	const update = `WITH saved AS (
			UPDATE mailboxes m
			SET uidnext = u.uidnext, modseq = u.modseq, uidvalidity = u.uidvalidity,
				messages = u.messages, unseen = u.unseen, deleted = u.deleted,
				size = u.size, deleted_size = u.deleted_size
			FROM @rows AS u(id, uidnext, modseq, uidvalidity, messages, unseen, deleted, size, deleted_size,
				old_uidnext, old_modseq, old_uidvalidity)
			WHERE m.id = u.id AND m.id = ANY(@keys)
				AND (m.uidnext, m.modseq, m.uidvalidity) = (u.old_uidnext, u.old_modseq, u.old_uidvalidity)
			RETURNING 1)
		SELECT pg_current_xact_id()::text, starling_must(count(*) = cardinality(@keys)) FROM saved`
	c := b.Counts
	st := rowStmt(update,
		b.ID[:], int64(c.UIDNext), int64(b.ModSeq), int64(b.UIDValidity),
		int64(c.Messages), int64(c.Unseen), int64(c.Deleted), c.Size, c.DeletedSize,
		int64(b.was.counts.UIDNext), int64(b.was.modseq), int64(b.was.uidValidity))
	st.Scan = records.Into(&t.xid, nil)
	return st
}

// rules returns the box as a value for package semantics.
func (t *tx) rules(op string, b *box) semantics.Mailbox {
	inUse := func() (list []string, err error) {
		const query = `SELECT DISTINCT keywords FROM messages WHERE account = $1 AND box = $2 AND keywords <> ''`
		err = t.Rows(query, records.Column(&list), b.acct, b.num)
		return list, err
	}
	return semantics.Mailbox{Info: b.Info, Op: op, Line: t.line, Keywords: b.keywords, Limits: t.s.o.keywords(), InUse: inUse}
}

// learn sets the box's list of keywords after a change, and adds the difference in size to the
// account's quota usage.
func (t *tx) learn(op string, b *box, keywords []string, check quotaCheck) error {
	known := b.keywords
	b.keywords = keywords
	if !slices.Equal(keywords, known) {
		t.Exec(`UPDATE mailboxes SET keywords = $2 WHERE id = $1`, b.ID[:], keywords)
	}
	return t.chargeKeywords(op, b, known, check)
}

// next returns an empty Change with the next ModSeq of the box.
func (t *tx) next(b *box) *mailbox.Change { return t.rules("", b).Next() }

// conclude updates the state and the expunge log of the box for the Change c, and emits c.
func (t *tx) conclude(b *box, c *mailbox.Change) {
	b.ModSeq, b.Counts = c.ModSeq, c.Counts
	if len(c.Expunged) > 0 {
		t.Exec(`INSERT INTO expunged (account, box, modseq, uids) VALUES ($1, $2, $3, $4)`,
			b.acct, b.num, int64(c.ModSeq), uidset.AppendEncoded(nil, c.Expunged))
		if b.PrivateSeen {
			t.Exec(`DELETE FROM seen WHERE box = $1 AND uid = ANY($2)`, b.num, numbers(c.Expunged))
		}
	}
	t.Emit(mailbox.ChangeEvent(c))
}

// spans returns the first and last UIDs of a set's ranges, as arguments for statements.
func spans(set imap.UIDSet) (from, to []int64) {
	from, to = make([]int64, len(set)), make([]int64, len(set))
	for i, r := range set {
		from[i], to[i] = int64(r.Start), int64(r.Stop)
	}
	return from, to
}

// numbers returns all UIDs of a set.
func numbers(set imap.UIDSet) []int64 {
	list := make([]int64, 0, uidset.Count(set))
	for _, r := range set {
		for uid := int64(r.Start); uid <= int64(r.Stop); uid++ {
			list = append(list, uid)
		}
	}
	return list
}

// clone returns a copy that can change independently.
func (b *box) clone() *box {
	c := *b
	c.keywords = slices.Clone(b.keywords)
	c.was, c.add = c.figures(), mailbox.QuotaUsage{}
	return &c
}
