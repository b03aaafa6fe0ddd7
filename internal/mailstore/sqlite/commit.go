package sqlite

import (
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// begin starts a transaction. If the previous connection had to be closed, begin opens another.
func (w *writer) begin() error {
	if w.c == nil {
		if time.Since(w.tried) < reopenEvery {
			return unavailable("write", w.trouble())
		}
		if err := w.reopen(); err != nil {
			return unavailable("write", err)
		}
	}
	if err := w.refusal(); err != nil {
		return unavailable("write", err)
	}
	w.s.wal.report(w.s.wal.reuse(w.c))
	if err := w.chooseErasure(); err != nil {
		return w.abandon(err)
	}
	w.start = w.seq
	w.changes = w.c.TotalChanges()
	if err := w.c.Exec("BEGIN IMMEDIATE"); err != nil {
		return w.abandon(err)
	}
	return nil
}

// abandon rolls back a transaction that was not committed.
func (w *writer) abandon(cause error) error {
	if w.c.InTransaction() {
		if err := w.c.Exec("ROLLBACK"); err != nil {
			w.disconnect(errors.Join(cause, err))
			return unavailable("write", cause)
		}
	}
	if err := w.position(); err != nil {
		w.disconnect(errors.Join(cause, err))
	}
	return failure("write", cause)
}

// commit makes the transaction durable. If COMMIT fails, commit finds out whether the transaction
// is durable nevertheless.
func (w *writer) commit() error {
	// These numbers show later whether this transaction was committed: the number of the feed's
	// last row or, if there is no event, a counter.
	seq := w.seq
	commits := w.commits
	changed := w.c.TotalChanges() != w.changes
	if changed && seq == w.start {
		commits++
		if err := w.c.Exec(`UPDATE store SET commits = ?`, commits); err != nil {
			return w.abandon(err)
		}
	}
	err := w.c.Exec("COMMIT")
	if err == nil {
		w.commits = commits
		return nil
	}
	if db, ok := errors.AsType[*sqlite3.Error](err); ok && db.Full() {
		// The last frame of SQLite's log was not written. So this log has no commit mark, and the
		// transaction can be rolled back.
		return w.abandon(err)
	}
	// After a failed write or fsync the contents of the disk are uncertain: the commit mark may be
	// in the log although SQLite reported a failure, and the system may have marked pages as
	// written that are not. A full checkpoint writes all valid pages again and drops the rest. Then
	// the database shows the outcome.
	w.disconnect(err)
	if e := w.reopen(); e != nil {
		return unknown("commit", errors.Join(err, e))
	}
	if changed && w.seq == seq && w.commits == commits {
		return nil
	}
	return unavailable("commit", err)
}

// disconnect closes the connection, because it can no longer be trusted.
func (w *writer) disconnect(cause error) {
	w.s.o.Log.Error().Err(cause).Msg("mail database failed")
	cause = errors.Join(cause, w.c.Close())
	w.c = nil
	w.broken.Store(&cause)
}

// reopen connects again and ensures that all commits are on disk.
func (w *writer) reopen() (err error) {
	w.tried = time.Now()
	defer func() {
		if err != nil {
			w.broken.Store(&err)
		}
	}()
	if err := w.open(w.position); err != nil {
		return withDamageGuide(err) // or a read has failed, so the next attempt may succeed
	}
	if err := w.s.wal.empty(w.c); err != nil {
		err = errors.Join(err, w.c.Close())
		w.c = nil
		return err
	}
	w.broken.Store(nil)
	w.s.o.Log.Info().Msg("mail database works again")
	return nil
}
