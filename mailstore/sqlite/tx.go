package sqlite

import (
	"context"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/feedcodec"
	"github.com/starling-mail/starling/mailstore/sqlite/sqlite3"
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

// rows passes each row to scan, which must not run the same SQL.
func (t *tx) rows(sql string, scan func(*sqlite3.Stmt) error, args ...any) error {
	if t.ready() == nil {
		t.err = rows(t.c, sql, scan, args...)
	}
	return t.err
}

func row(c *sqlite3.Conn, sql string, scan func(*sqlite3.Stmt), args ...any) (bool, error) {
	st, err := c.Prepare(sql)
	if err != nil {
		return false, err
	}
	st.Start(args...)
	defer st.Reset()
	ok, err := st.Step()
	if ok {
		scan(st)
	}
	return ok, err
}

// needRow is row for a row that must exist: otherwise the error is of kind NonExistent, with this text.
func needRow(c *sqlite3.Conn, op, text, sql string, scan func(*sqlite3.Stmt), args ...any) error {
	ok, err := row(c, sql, scan, args...)
	if err == nil && !ok {
		return refuse(mailbox.NonExistent, op, text)
	}
	return err
}

// integer returns the first column of the first row, or 0.
func integer(c *sqlite3.Conn, sql string, args ...any) (n int64, err error) {
	_, err = row(c, sql, func(r *sqlite3.Stmt) { n = r.Int(0) }, args...)
	return n, err
}

// execAll runs statements up to the first error.
func execAll(c *sqlite3.Conn, list ...string) error {
	for _, sql := range list {
		if err := c.Exec(sql); err != nil {
			return err
		}
	}
	return nil
}

// readOne is Store.read for a function with a result.
func readOne[T any](ctx context.Context, s *Store, op string, f func(*sqlite3.Conn) (T, error)) (out T, err error) {
	err = s.read(ctx, op, func(c *sqlite3.Conn) (err error) {
		out, err = f(c)
		return err
	})
	return out, err
}

// collect returns the results of scan for all rows.
func collect[T any](c *sqlite3.Conn, sql string, scan func(*sqlite3.Stmt) T, args ...any) (list []T, err error) {
	err = rows(c, sql, func(r *sqlite3.Stmt) error {
		list = append(list, scan(r))
		return nil
	}, args...)
	return list, err
}

// readAll is collect in a snapshot of its own.
func readAll[T any](ctx context.Context, s *Store, op, sql string, scan func(*sqlite3.Stmt) T, args ...any) ([]T, error) {
	return readOne(ctx, s, op, func(c *sqlite3.Conn) ([]T, error) { return collect(c, sql, scan, args...) })
}

// writeOne is Store.write for a function with a result. After an error the result is zero.
func writeOne[T any](ctx context.Context, s *Store, op string, run func(*tx) (T, error)) (zero T, _ error) {
	var out T // the writer may still set it after an error
	if err := s.write(ctx, op, func(t *tx) (err error) {
		out, err = run(t)
		return err
	}); err != nil {
		return zero, err
	}
	return out, nil
}

// firstText and firstID read the first column, for collect.
func firstText(r *sqlite3.Stmt) string { return r.Text(0) }
func firstID[ID ~[16]byte](r *sqlite3.Stmt) (id ID) {
	copy(id[:], r.Bytes(0))
	return id
}

func rows(c *sqlite3.Conn, sql string, scan func(*sqlite3.Stmt) error, args ...any) error {
	st, err := c.Prepare(sql)
	if err != nil {
		return err
	}
	st.Start(args...)
	defer st.Reset()
	for {
		if ok, err := st.Step(); err != nil || !ok {
			return err
		}
		if err := scan(st); err != nil {
			return err
		}
	}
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
