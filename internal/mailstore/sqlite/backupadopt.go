package sqlite

import (
	"fmt"
	"path/filepath"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A restored store raises UIDNEXT and HIGHESTMODSEQ of each mailbox by these numbers. So the
// mailbox does not reuse UIDs and ModSeqs that the original has used after the backup. This holds
// for up to uidJump UIDs and modseqJump ModSeqs.
const (
	uidJump    = 1_000_000
	modseqJump = 1 << 32
)

// adoptBackup turns a backup into a store, when a data directory with a backup is opened for the first
// time. It refuses a directory with several backups: the earlier ones would be lost, because they
// consist of changes to this database.
func adoptBackup(c *sqlite3.Conn, dir string) error {
	earlier, err := filepath.Glob(filepath.Join(dir, earlierName, "*.zst"))
	if err != nil || len(earlier) > 0 {
		return refuse(mailbox.Cannot, "open store", dir+` has several backups: restore one of them with "imapd backup restore"`)
	}
	if err := c.Exec(`BEGIN IMMEDIATE`); err != nil {
		return err
	}
	if err := jump(c); err != nil { // closing c ends the transaction
		return err
	}
	version, err := integer(c, `SELECT max(version_id) FROM goose_db_version`)
	if err != nil {
		return err
	}
	// Until now, user_version was the number of the backup.
	return execAll(c,
		fmt.Sprintf(`PRAGMA application_id = %d`, applicationID),
		fmt.Sprintf(`PRAGMA user_version = %d`, version),
		`COMMIT`)
}

// jump raises UIDNEXT and HIGHESTMODSEQ of each mailbox, and begins another Line. So no number that
// clients have seen since the backup is used again for another message. It also raises the floor,
// the ModSeq after which the expunge log is complete, because the log lacks changes made after the
// backup.
func jump(c *sqlite3.Conn) error {
	if err := c.Exec(`UPDATE store SET line = ?`, newLine()); err != nil {
		return err
	}
	const raiseMailboxes = `UPDATE mailboxes
		SET uidnext = min(uidnext + ?1, ?2), modseq = modseq + ?3, floor = modseq + ?3`
	if err := c.Exec(raiseMailboxes, uidJump, int64(maxUID), int64(modseqJump)); err != nil {
		return err
	}
	// Clients may have seen newer flags of any message, so all count as changed.
	const raiseMessages = `UPDATE messages
		SET modseq = (SELECT b.modseq FROM mailboxes b WHERE b.box = messages.box)
		WHERE box IN (SELECT box FROM mailboxes)`
	if err := c.Exec(raiseMessages); err != nil {
		return err
	}
	hasBundles, err := hasRow(c, `SELECT 1 FROM sqlite_schema WHERE name = 'bundles'`)
	if err != nil || !hasBundles { // the backup may have an earlier schema
		return err
	}
	return c.Exec(`UPDATE bundles SET modseq = b.modseq, least = b.modseq
		FROM mailboxes b WHERE b.box = bundles.box`)
}
