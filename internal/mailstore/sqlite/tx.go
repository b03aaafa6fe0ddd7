package sqlite

import (
	"time"

	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A tx is the part of a transaction that belongs to one request: several requests can share a
// transaction. The writer's goroutine uses the tx while the request runs.
type tx struct {
	w         *writer
	c         *sqlite3.Conn
	s         *Store
	now       time.Time
	events    []mailbox.Event
	ownLock   *boxLock // lock of the large change that the request belongs to, or nil
	blockedBy *boxLock // lock whose end the request must wait for, or nil
	err       error    // the first error of a statement

	freed mailbox.QuotaUsage // of the message that the new one replaces, as a negative usage
}

// touch records that the request changes a mailbox. If another change has locked the mailbox, the
// request is rolled back, and runs again after the end of that lock.
func (t *tx) touch(box int64) {
	if lock := t.s.boxLocks.of(box); lock != nil && lock != t.ownLock {
		t.blockedBy = lock
	}
}

// lockBoxes reserves two boxes for the large change of this request.
func (t *tx) lockBoxes(src, dst *box) { t.blockedBy = t.s.boxLocks.take(t.ownLock, src.num, dst.num) }

// ready returns the error with which the request has already failed, or nil.
func (t *tx) ready() error {
	if t.err == nil && t.blockedBy != nil {
		t.err = lockedError{t.blockedBy}
	}
	return t.err
}

// Exec runs a statement that changes something. After its first error, a request runs no further
// statements, and fails with this error at the end.
func (t *tx) Exec(sql string, args ...any) {
	if t.ready() == nil {
		t.err = t.c.Exec(sql, args...)
	}
}

// row passes the first row to scan and reports whether there was one. After an error there is none.
func (t *tx) row(sql string, scan func(*sqlite3.Stmt), args ...any) (ok bool) {
	if t.ready() == nil {
		ok, t.err = row(t.c, sql, scan, args...)
	}
	return ok
}

// hasRow reports whether a query has a result. After an error it has none.
func (t *tx) hasRow(sql string, args ...any) bool {
	return t.row(sql, func(*sqlite3.Stmt) {}, args...)
}

// integer returns the first column of the first row, and reports whether there was a row.
func (t *tx) integer(sql string, args ...any) (n int64, found bool) {
	found = t.row(sql, func(r *sqlite3.Stmt) { n = r.Int(0) }, args...)
	return n, found
}

// rows passes each row to scan, which must not run the same SQL.
func (t *tx) rows(sql string, scan func(*sqlite3.Stmt) error, args ...any) error {
	if t.ready() == nil {
		t.err = rows(t.c, sql, scan, args...)
	}
	return t.err
}

// Emit adds events to the feed, and to the events published after the commit.
func (t *tx) Emit(events ...mailbox.Event) {
	for _, e := range events {
		t.w.seq++
		event := feedcodec.Encode(e)
		t.Exec(`INSERT INTO feed (seq, at, event) VALUES (?, ?, ?)`, t.w.seq, t.now.UnixMicro(), event)
		t.w.feedSize += int64(len(event))
	}
	t.events = append(t.events, events...)
}
