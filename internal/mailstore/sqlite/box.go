package sqlite

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A box is a row of the table mailboxes.
type box struct {
	num  int64 // mailboxes.box
	acct int64 // accounts.account
	mailstore.Info
	floor  mailbox.ModSeq // the expunge log is complete after this ModSeq
	hidden imap.UIDSet    // messages that have rows, but are not visible
}

// boxQuery reads boxes. The caller appends a WHERE clause.
const boxQuery = `SELECT m.box, m.account, m.id, a.id, m.name, m.use,
		m.uidvalidity, m.uidnext, m.modseq, m.floor, m.recent_from,
		m.messages, m.unseen, m.deleted, m.size, m.deleted_size,
		m.private_seen, ` + hiddenColumn + `
	FROM mailboxes m JOIN accounts a ON a.account = m.account `

// scan reads a row of boxQuery.
func (b *box) scan(r *sqlite3.Stmt) {
	b.num = r.Int(0)
	b.acct = r.Int(1)
	copy(b.ID[:], r.Bytes(2))
	copy(b.Account[:], r.Bytes(3))
	b.Name = r.Text(4)
	b.SpecialUse = semantics.ParseUse(r.Text(5))

	b.UIDValidity = uint32(r.Int(6))
	b.Counts.UIDNext = imap.UID(r.Int(7))
	b.ModSeq = mailbox.ModSeq(r.Int(8))
	b.floor = mailbox.ModSeq(r.Int(9))
	b.RecentFrom = imap.UID(r.Int(10))

	b.Counts.Messages = uint32(r.Int(11))
	b.Counts.Unseen = uint32(r.Int(12))
	b.Counts.Deleted = uint32(r.Int(13))
	b.Counts.Size = r.Int(14)
	b.Counts.DeletedSize = r.Int(15)

	b.PrivateSeen = r.Int(16) != 0
	b.hidden = hiddenUIDs(r.Bytes(17))
}

// findBox reads one box by its ID.
func findBox(c *sqlite3.Conn, op string, id mailbox.ID) (b box, err error) {
	err = needRow(c, op, "no such mailbox", boxQuery+`WHERE m.id = ?`, b.scan, id[:])
	return b, err
}

// findName reads one box by its name.
func findName(c *sqlite3.Conn, op string, account mailbox.AccountID, name string) (b box, err error) {
	err = needRow(c, op, "no such mailbox", boxQuery+`WHERE a.id = ? AND m.name = ?`, b.scan, account[:], name)
	return b, err
}

// rules returns the state of a box, from which package semantics computes a change. The caller adds the
// keywords.
func (s *Store) rules(op string, b *box) semantics.Mailbox {
	return semantics.Mailbox{Info: b.Info, Op: op, Line: s.line, Limits: s.o.keywords()}
}

// rulesToAdd does the same as rules, for adding messages. It raises UIDNEXT above the UIDs of
// hidden messages, and reads the keywords of the box if a new message has keywords.
func (s *Store) rulesToAdd(c *sqlite3.Conn, op string, b *box, list []semantics.Message) (m semantics.Mailbox, err error) {
	b.passHidden()
	m = s.rules(op, b)
	if slices.ContainsFunc(list, func(n semantics.Message) bool { return n.Flags.Keywords != "" }) {
		err = b.readKeywords(c, &m)
	}
	return m, err
}

// next returns a Change with the next ModSeq of the box. The caller adds the effect of the Change.
func (t *tx) next(b *box) *mailbox.Change { return t.s.rules("", b).Next() }

// conclude writes the state of the box after the Change, adds the expunged UIDs to the expunge log,
// and emits the Change.
func (t *tx) conclude(b *box, c *mailbox.Change) {
	t.touch(b.num)
	t.s.lookups.begin(b.Account)
	b.ModSeq = c.ModSeq
	b.Counts = c.Counts
	n := &b.Counts
	t.Exec(`UPDATE mailboxes
		SET uidnext = ?, modseq = ?, messages = ?, unseen = ?, deleted = ?, size = ?, deleted_size = ?
		WHERE box = ?`,
		int64(n.UIDNext), int64(b.ModSeq), n.Messages, n.Unseen, n.Deleted, n.Size, n.DeletedSize, b.num)
	if len(c.Expunged) > 0 {
		t.Exec(`INSERT INTO expunged (box, modseq, at, uids) VALUES (?, ?, ?, ?)`,
			b.num, int64(c.ModSeq), t.now.Unix(), uidset.AppendEncoded(nil, c.Expunged))
		if b.PrivateSeen {
			t.forgetSeen(b, c.Expunged)
		}
	}
	if mayFillBundle(c, t.s.o.bundleSize) {
		more := t.addBundles(b.num)
		if more {
			t.s.clearSoon()
		}
	}
	t.Emit(mailbox.ChangeEvent(c))
}

// setModSeqs gives all messages of a box a new ModSeq.
func (t *tx) setModSeqs(b *box, m mailbox.ModSeq) {
	t.Exec(`UPDATE messages SET modseq = ? WHERE box = ?`, int64(m), b.num)
	t.Exec(`UPDATE bundles SET modseq = ?1, least = ?1 WHERE box = ?2`, int64(m), b.num)
}

// reload concludes a Change that makes the trackers load the mailbox again.
func (t *tx) reload(b *box, c *mailbox.Change) {
	c.Truncated = true
	t.Exec(`UPDATE mailboxes SET floor = ? WHERE box = ?`, int64(c.ModSeq), b.num)
	t.conclude(b, c)
}
