package sqlite

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// row passes the first row of a query to scan, and reports whether there was one.
func row(c *sqlite3.Conn, sql string, scan func(*sqlite3.Stmt), args ...any) (bool, error) {
	st, err := c.Prepare(sql)
	if err != nil {
		return false, err
	}
	st.Start(args...)
	defer st.Reset()
	found, err := st.Step()
	if found {
		scan(st)
	}
	return found, err
}

// rows passes each row of a query to scan, which must not run the same SQL.
func rows(c *sqlite3.Conn, sql string, scan func(*sqlite3.Stmt) error, args ...any) error {
	st, err := c.Prepare(sql)
	if err != nil {
		return err
	}
	st.Start(args...)
	defer st.Reset()
	for {
		found, err := st.Step()
		if err != nil || !found {
			return err
		}
		if err := scan(st); err != nil {
			return err
		}
	}
}

// needRow is row for a row that must exist. Otherwise the error is of kind NonExistent, with this
// text.
func needRow(c *sqlite3.Conn, op, text, sql string, scan func(*sqlite3.Stmt), args ...any) error {
	found, err := row(c, sql, scan, args...)
	if err == nil && !found {
		return refuse(mailbox.NonExistent, op, text)
	}
	return err
}

// hasRow reports whether a query has a result.
func hasRow(c *sqlite3.Conn, sql string, args ...any) (bool, error) {
	return row(c, sql, func(*sqlite3.Stmt) {}, args...)
}

// integer returns the first column of the first row, or 0.
func integer(c *sqlite3.Conn, sql string, args ...any) (n int64, err error) {
	_, err = row(c, sql, func(r *sqlite3.Stmt) { n = r.Int(0) }, args...)
	return n, err
}

// collect returns the results of scan for all rows.
func collect[T any](c *sqlite3.Conn, sql string, scan func(*sqlite3.Stmt) T, args ...any) (list []T, err error) {
	err = rows(c, sql, func(r *sqlite3.Stmt) error {
		list = append(list, scan(r))
		return nil
	}, args...)
	return list, err
}

// firstInt, firstText and firstID read the first column, for collect.
func firstInt(r *sqlite3.Stmt) int64   { return r.Int(0) }
func firstText(r *sqlite3.Stmt) string { return r.Text(0) }
func firstID[ID ~[16]byte](r *sqlite3.Stmt) (id ID) {
	copy(id[:], r.Bytes(0))
	return id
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
func (s *Store) readOne[T any](ctx context.Context, op string, f func(*sqlite3.Conn) (T, error)) (out T, err error) {
	err = s.read(ctx, op, func(c *sqlite3.Conn) (err error) {
		out, err = f(c)
		return err
	})
	return out, err
}

// readAll is collect in a snapshot of its own.
func (s *Store) readAll[T any](ctx context.Context, op, sql string, scan func(*sqlite3.Stmt) T, args ...any) ([]T, error) {
	return s.readOne(ctx, op, func(c *sqlite3.Conn) ([]T, error) { return collect(c, sql, scan, args...) })
}

// writeOne is Store.write for a function with a result. After an error the result is zero.
func (s *Store) writeOne[T any](ctx context.Context, op string, run func(*tx) (T, error)) (T, error) {
	var out T
	err := s.write(ctx, op, func(t *tx) (err error) {
		out, err = run(t)
		return err
	})
	if err != nil {
		var zero T // not out, which the writer may still set
		return zero, err
	}
	return out, nil
}
