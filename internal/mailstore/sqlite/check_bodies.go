package sqlite

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// checkStep is the number of rows read in one snapshot.
const checkStep = 200

// ownersQuery finds bodies whose recorded number of owners is wrong, and bodies without their bytes
// or without a row in the table contents. The owners of a body are the messages that have it.
const ownersQuery = `WITH
		owned AS (SELECT body, count(*) AS n FROM messages GROUP BY body),
		every AS (SELECT body FROM owned
			UNION SELECT body FROM bodies
			UNION SELECT body FROM contents
			UNION SELECT body FROM shared)
	SELECT e.body, coalesce(o.n, 0), coalesce(s.owners, 1),
		coalesce(b.body, p.number) IS NOT NULL, c.body IS NOT NULL
	FROM every e
	LEFT JOIN owned o ON o.body = e.body
	LEFT JOIN shared s ON s.body = e.body
	LEFT JOIN contents c ON c.body = e.body
	LEFT JOIN packed p ON p.number = c.packed
	LEFT JOIN bodies b ON b.body = e.body
	WHERE coalesce(o.n, 0) <> coalesce(s.owners, 1)
		OR coalesce(b.body, p.number) IS NULL
		OR c.body IS NULL`

// An ownership is a row of ownersQuery.
type ownership struct {
	body         int64
	messages     int64 // that have the body
	recorded     int64 // number of these messages according to the table shared
	hasBytes     bool
	hasStructure bool
}

func scanOwnership(r *sqlite3.Stmt) ownership {
	return ownership{
		body:         r.Int(0),
		messages:     r.Int(1),
		recorded:     r.Int(2),
		hasBytes:     r.Int(3) != 0,
		hasStructure: r.Int(4) != 0,
	}
}

func (o ownership) String() string {
	name := bodyName(o.body)
	switch {
	case o.messages == 0:
		return name + " has no message"
	case !o.hasStructure:
		return fmt.Sprintf("%s has no structure, but %d messages need it", name, o.messages)
	case !o.hasBytes:
		return fmt.Sprintf("%s is missing, but %d messages need it", name, o.messages)
	default:
		return fmt.Sprintf("%s belongs to %d messages, but %d are written down", name, o.messages, o.recorded)
	}
}

func (o ownership) lost() bool { return o.messages > 0 && !(o.hasBytes && o.hasStructure) }

// bodyName names a body in a finding.
func bodyName(body int64) string {
	box, uid := bodyOrigin(body)
	return fmt.Sprintf("body %d:%d (mailbox number:UID)", box, uid)
}

// owners compares the bodies with the messages that have them.
func (c *checker) owners() error {
	list, err := c.s.readAll(c.ctx, opCheck, ownersQuery, scanOwnership)
	if err != nil {
		return err
	}
	if c.repair {
		for batch := range slices.Chunk(list, maintenanceStep) {
			err := c.s.write(c.ctx, opCheck, func(t *tx) error {
				for _, o := range batch {
					t.mendOwners(o)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	for _, o := range list {
		origin := c.origin(o.body, blob.ID{})
		if o.lost() {
			c.foundLoss("%s%s", o, origin)
		} else {
			c.foundFault("%s%s", o, origin)
		}
	}
	return nil
}

// strays finds rows of the table packed that belong to no body. No transaction leaves such a row, so
// damage of the database has lost its message. The row stays, because it may be the last copy.
func (c *checker) strays() error {
	const query = `SELECT number, length(data) FROM packed
		WHERE number NOT IN (SELECT packed FROM contents WHERE packed IS NOT NULL)`
	return c.rows(query, func(r *sqlite3.Stmt) error {
		c.foundLoss("row %d of the table packed (%d bytes) belongs to no message", r.Int(0), r.Int(1))
		return nil
	})
}

// mendOwners corrects the recorded number of messages that have a body, and removes a body without
// messages. Messages may have been added and removed since the check, but the recorded number is
// still wrong by the same difference. So mendOwners adds this difference.
func (t *tx) mendOwners(o ownership) {
	const anyRow = `SELECT 1 FROM bodies WHERE body = ?1
		UNION ALL SELECT 1 FROM contents WHERE body = ?1
		UNION ALL SELECT 1 FROM shared WHERE body = ?1`
	if !t.hasRow(anyRow, o.body) {
		return
	}
	owners := t.owners(o.body) + o.messages - o.recorded
	t.Exec(`DELETE FROM shared WHERE body = ?`, o.body)
	switch {
	case owners <= 0:
		t.release(o.body)
	case owners > 1:
		t.Exec(`INSERT INTO shared (body, owners) VALUES (?, ?)`, o.body, owners)
	}
}

// A storedBody is a body with its number.
type storedBody struct {
	number int64
	incoming.Stored
}

// contents reads every body. The hash of a body must match its EMAILID, and its length must match
// its structure.
func (c *checker) contents() error {
	after := int64(-1)
	for {
		list, err := c.bodiesAfter(after)
		if err != nil {
			return err
		}
		for i := range list {
			if err := c.verify(&list[i]); err != nil {
				return err
			}
		}
		if len(list) < checkStep {
			return nil
		}
		after = list[len(list)-1].number
	}
}

// bodiesAfter reads the next checkStep bodies. It leaves out those without bytes, which the method
// owners reports.
func (c *checker) bodiesAfter(number int64) ([]storedBody, error) {
	const query = `SELECT c.body, c.email_id, c.structure, ` + bodyColumns + `, b.blob
		FROM contents c` + bodyJoins + `
		WHERE c.body > ? AND coalesce(b.body, p.number) IS NOT NULL
		ORDER BY c.body LIMIT ?`
	return c.s.readAll(c.ctx, opCheck, query, func(r *sqlite3.Stmt) (b storedBody) {
		b.number = r.Int(0)
		b.EmailID = bytes.Clone(r.Bytes(1))
		b.Structure = bytes.Clone(r.Bytes(2))
		b.Encoding = incoming.Encoding(r.Int(3))
		b.Data = bytes.Clone(r.Bytes(4))
		copy(b.Blob[:], r.Bytes(5))
		return b
	}, number, checkStep)
}

// verify reads one body, and reports it if it is damaged or its blob is missing.
func (c *checker) verify(b *storedBody) error {
	fault, err := c.s.codec.VerifyWhole(c.ctx, c.s.blobs, &b.Stored)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		var needed bool
		needed, err = c.owned(b.Blob) // the message may have been expunged meanwhile
		if needed {
			fault = "its blob " + b.Blob.String() + " is missing"
		}
	}
	if fault == "" {
		return err
	}
	c.foundLoss("%s: %s%s", bodyName(b.number), fault, c.origin(b.number, b.Blob))
	return nil
}

// origin names the blob of a body, and the mailbox of its first message, as far as they are known.
// Finding the messages that have the body now would read all messages for each fault.
func (c *checker) origin(body int64, id blob.ID) (text string) {
	if id != (blob.ID{}) {
		text = "; blob " + id.String()
	}
	const query = `SELECT m.name, u.name FROM mailboxes m JOIN users u ON u.account = m.account WHERE m.box = ?`
	box, _ := bodyOrigin(body)
	c.lookUpNames(query, func(r *sqlite3.Stmt) {
		text += fmt.Sprintf("; first stored in %q of %s", r.Text(0), r.Text(1))
	}, box)
	return text
}

// owned reports whether a body has the blob.
func (c *checker) owned(id blob.ID) (bool, error) {
	return c.s.readOne(c.ctx, opCheck, func(db *sqlite3.Conn) (bool, error) {
		return hasRow(db, `SELECT 1 FROM bodies WHERE blob = ?`, id[:])
	})
}

// sizes compares the recorded size of each message in a mailbox with the size in its structure.
func (c *checker) sizes(box int64) error {
	const query = `SELECT m.uid, m.size, c.structure
		FROM messages m CROSS JOIN contents c ON c.body = m.body
		WHERE m.box = ? AND m.uid > ?
		ORDER BY m.uid LIMIT ?`
	var uid int64 // of the last message that was read
	for {
		count := 0
		err := c.rows(query, func(r *sqlite3.Stmt) error {
			count++
			uid = r.Int(0)
			size := r.Int(1)
			m, err := message.Decode(r.Bytes(2))
			if err == nil && m.Size != size {
				const text = "message %d:%d (mailbox number:UID): its size is %d, its structure says %d"
				c.report(mailstore.Finding{What: fmt.Sprintf(text, box, uid, size, m.Size)})
			}
			return nil
		}, box, uid, checkStep)
		if err != nil || count < checkStep {
			return err
		}
	}
}

// blobs finds blobs that belong to no message. A crash leaves such a blob if it happens after the
// blob was stored and before its message was committed. This is no fault until maintenance should
// have put the blob in quarantine, but a repair does so at once.
func (c *checker) blobs() error {
	age := orphanAge + surveyEvery
	if c.repair {
		age = 0
	}
	survey, err := c.s.surveyBlobs(c.ctx, age)
	if err != nil {
		return err
	}
	before, err := c.s.claimBlobs(c.ctx)
	if err != nil {
		return err
	}
	after := before
	if c.repair {
		survey.Confirmed = true
		after, _, err = c.s.quarantine(c.ctx, survey)
		if err != nil {
			return err
		}
	}
	for _, orphan := range survey.Orphans {
		if before != nil && before.Quarantined(orphan.ID) || !c.blobExists(orphan.ID) {
			continue
		}
		c.report(cleanup.Finding(orphan, after))
	}
	return nil
}

// blobExists reports false if maintenance has deleted a blob after it was listed.
func (c *checker) blobExists(id blob.ID) bool {
	b, err := c.s.blobs.Open(c.ctx, id)
	if err == nil {
		b.Close()
	}
	return mailbox.KindOf(err) != mailbox.NonExistent
}
