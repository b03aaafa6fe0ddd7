package sqlite

import (
	"context"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// checkSuccession returns an error unless a snapshot of the store continues the newest backup in the
// directory. Otherwise it would push out the backups of the right store.
func (b *backupRun) checkSuccession(ctx context.Context, snapshot *sqlite3.Conn) error {
	if len(b.list) == 0 {
		return nil
	}
	saved, err := historyOf(b.db)
	if isCorrupt(err) {
		b.unverified = true // copyDatabase reports the damage
		return nil
	}
	if err != nil {
		return err
	}
	// A backup of a store without accounts is probably itself a mistake.
	if used, err := hasRow(b.db, `SELECT 1 FROM accounts`); err == nil && !used {
		return nil
	}
	current, err := historyOf(snapshot)
	if err != nil {
		return err
	}
	owner, _ := b.s.ownerFile().Load(ctx) // a damaged record says nothing about the database
	reason := ""
	switch {
	case current.Store != saved.Store:
		reason = "has the backups of another mail store: check that the data directory is mounted"
	case current.Line == saved.Line && current.Position < saved.Position, owner != nil && owner.Line != current.Line:
		reason = "has newer backups than this database, which is an older copy: put the current one back"
	default:
		return nil
	}
	return refuse(mailbox.AlreadyExists, opBackup, b.dir+" "+reason+", or choose another directory")
}

// structuralDamage returns the first faults that SQLite finds in a database, or "".
func structuralDamage(c *sqlite3.Conn) (string, error) {
	list, err := collect(c, `PRAGMA integrity_check(3)`, firstText)
	if isCorrupt(err) {
		return err.Error(), nil
	}
	if err != nil || list[0] == "ok" {
		return "", err
	}
	return strings.Join(strings.Fields(strings.Join(list, "; ")), " "), nil
}

// damagedMail names the mail in a database that is damaged, or that nobody can reach.
func damagedMail(ctx context.Context, c *sqlite3.Conn, codec *incoming.Codec) (*mailstore.Damage, error) {
	damage := new(mailstore.Damage)
	if err := addDamagedBodies(ctx, c, codec, damage); err != nil {
		return damage, err
	}
	return damage, addMissingNames(c, damage)
}

// addMissingNames adds missingNames, unless the database is a backup whose schema is too old for that.
func addMissingNames(c *sqlite3.Conn, damage *mailstore.Damage) error {
	supported, err := hasRow(c, `SELECT 1 FROM pragma_table_info('names') WHERE name = 'username'`)
	if err != nil || !supported {
		return err
	}
	faults, err := missingNames(c)
	for _, fault := range faults {
		damage.Add(fault)
	}
	return err
}

// addDamagedBodies verifies the messages that a database has in its own file, and adds the damaged ones.
// Of a message in a blob, the database has only the structure.
func addDamagedBodies(ctx context.Context, c *sqlite3.Conn, codec *incoming.Codec, damage *mailstore.Damage) error {
	const query = `SELECT c.body, c.email_id, c.structure, ` + bodyColumns + `, b.blob IS NULL
		FROM contents c` + bodyJoins
	err := rows(c, query, func(r *sqlite3.Stmt) error {
		body := incoming.Stored{
			EmailID:   r.Bytes(1),
			Structure: r.Bytes(2),
			Encoding:  incoming.Encoding(r.Int(3)),
			Data:      r.Bytes(4),
		}
		inline := r.Int(5) != 0
		fault, err := codec.Verify(ctx, nil, &body, inline)
		if fault != "" {
			damage.Add(fmt.Sprintf("%s: %s", bodyName(r.Int(0)), fault))
		}
		return err
	})
	if err != nil {
		return err
	}
	return addBrokenReferences(c, damage)
}

// addBrokenReferences adds the bodies that have lost their message, or else those that are missing. A
// message with a wrong body number is both, but only one loss.
func addBrokenReferences(c *sqlite3.Conn, damage *mailstore.Damage) error {
	detached, err := detachedBodies(c)
	for _, body := range detached {
		damage.Add(bodyName(body) + " has lost its message")
	}
	if err != nil || len(detached) > 0 {
		return err
	}
	const missing = `SELECT DISTINCT body FROM messages WHERE body NOT IN (SELECT body FROM contents)`
	return rows(c, missing, func(r *sqlite3.Stmt) error {
		damage.Add(bodyName(r.Int(0)) + " is missing")
		return nil
	})
}

// checkSnapshot returns an error if the structure of the store's database is damaged. Damaged
// messages and missing names do not prevent a backup of the rest, but the earlier backups may have
// them intact.
func (b *backupRun) checkSnapshot(ctx context.Context, snapshot *sqlite3.Conn) error {
	fault, err := structuralDamage(snapshot)
	if err != nil {
		return err
	}
	if fault != "" {
		text := "the database is damaged, so the earlier backups stay as they are (docs/guides/damaged-store.md): " + fault
		return refuse(mailbox.Corrupt, opBackup, text)
	}
	damage := new(mailstore.Damage)
	err = addDamagedBodies(ctx, snapshot, b.s.codec, damage)
	if err != nil {
		return err
	}
	b.done.Missing = damage.Count()
	err = addMissingNames(snapshot, damage)
	if damage.Count() > 0 {
		b.unverified = true
		b.done.Lost = damage
	}
	return err
}
