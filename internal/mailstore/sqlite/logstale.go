package sqlite

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// checkLogFits keeps SQLite from applying a log that was not written for this state of the database.
// It would mix the pages of two states. It must precede the first connection. mark may be nil.
func (s *Store) checkLogFits(mark *logMark) error {
	log := s.path + "-wal"
	if !exists(log) || !exists(s.path) {
		return nil
	}
	vfs := cmp.Or(s.o.VFS, vfsExclusive)
	alone, err := sqlite3.OpenWithoutLog(s.path, vfs)
	if err != nil {
		return nil // opening the database reports the error
	}
	defer alone.Close()
	own, err := historyOf(alone)
	if err != nil { // after a crash, the database may be unreadable without its log
		return nil
	}
	header := headerOf(log)
	marked := mark.describes(header)
	if marked && mark.base != unknownBase && (!mark.sameLine(own) || mark.provesOlderCopy(own)) && isIntact(alone) {
		return refuseLog(log, "it continues a newer or another "+databaseName+". Put that file back. "+
			"To use this one without the later mail, move the log away")
	}
	logged, err := historyWithLog(s.path, vfs)
	unreadable := err != nil && isCorrupt(err)
	sameLine := err == nil && logged.Line == own.Line

	// A checkpoint may have moved more of the log into the database than is left of it.
	addsNothing := unreadable || sameLine && logged.Position <= own.Position
	if marked && addsNothing && s.intactLogSize() < mark.logSize && isIntact(alone) {
		s.o.Log.Warn().Str("file", log).Msg("the write-ahead log is cut short, and is dropped: the database has all that is left of it")
		if err := os.Remove(log); err != nil {
			return err
		}
		return atomicfile.SyncFolder(s.o.Dir)
	}

	goesBack := sameLine && logged.Position < own.Position // as after a second rsync that has deleted nothing
	if (unreadable || goesBack || !marked && s.wasGivenUp(header)) && isIntact(alone) {
		return refuseLog(log, "if it is left over from an earlier copy, move it away")
	}
	return nil
}

func refuseLog(log, advice string) error {
	const text = "%s does not fit the database, and would damage it: %s (docs/guides/damaged-store.md)"
	return refuse(mailbox.Cannot, "open store", fmt.Sprintf(text, log, advice))
}

// isIntact reports whether a database file is consistent without its log. In the middle of a
// checkpoint it is not, and may show any history.
func isIntact(alone *sqlite3.Conn) bool {
	var verdict string
	_, err := row(alone, `PRAGMA integrity_check(1)`, func(r *sqlite3.Stmt) { verdict = r.Text(0) })
	return err == nil && verdict == "ok"
}

// wasGivenUp reports whether the store has reported the loss of a log, and has continued without it.
func (s *Store) wasGivenUp(header [logHeaderSize]byte) bool {
	same := func(path string) bool { return headerOf(path) == header }
	return logHeader(header[:]).intact() && slices.ContainsFunc(s.DamagedLogs(), same)
}

// intactLogSize returns the number of bytes of the log that SQLite accepts. A log that cannot be read
// counts as complete, so that it stays.
func (s *Store) intactLogSize() int64 {
	log, err := os.Open(s.path + "-wal")
	if err != nil {
		return math.MaxInt64
	}
	defer log.Close()
	damage, err := scanLog(log, pageSizeOf(s.path))
	if err != nil {
		return math.MaxInt64
	}
	return damage.intactSize
}

// historyWithLog reads the history of a database with its log, and changes neither file.
func historyWithLog(path, vfs string) (h cleanup.History, err error) {
	c, err := sqlite3.Open(path, vfs)
	if err != nil {
		return h, err
	}
	if err = c.SkipLastCheckpoint(); err == nil {
		h, err = historyOf(c)
	}
	return h, errors.Join(err, c.Close())
}
