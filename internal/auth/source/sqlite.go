package source

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"
)

// reopenAfter is the lifetime of a connection. An open one keeps reading the old file after a tool
// such as rsync has replaced it, so only the queries of a burst share a connection.
const reopenAfter = 10 * time.Millisecond

// A sqliteFile is a database of SQLite that other programs write.
type sqliteFile struct {
	path    string
	timeout time.Duration // how long to wait while another program writes
}

// open opens the file. With unwritten, SQLite relies on the promise that no program writes.
func (f *sqliteFile) open(unwritten bool) (*sql.DB, error) {
	if !filepath.IsAbs(f.path) {
		return nil, errors.New(`the path after "sqlite:" must be absolute`)
	}
	query := fmt.Sprintf("mode=ro&_pragma=busy_timeout(%d)", f.timeout.Milliseconds())
	if unwritten {
		query += "&immutable=1"
	}
	return sql.Open("sqlite", (&url.URL{Scheme: "file", Path: f.path, RawQuery: query}).String())
}

// needsWriting reports whether SQLite could not read the file without writing. This is so in WAL
// mode if no other program has opened the file, and Starling may not write to its directory. Readers
// need the files -wal and -shm beside it, which the last program deletes.
func (f *sqliteFile) needsWriting(err error) bool {
	e, ok := errors.AsType[*sqlite.Error](err)
	return ok && (e.Code()&0xff == sqlite3.SQLITE_READONLY || e.Code()&0xff == sqlite3.SQLITE_CANTOPEN)
}

// attempts is how many times queryUnwritten reads a file that changes meanwhile.
const attempts = 3

// queryUnwritten asks a database that no other program has opened. If one opens it during the query,
// the answer may be wrong, so the query is repeated.
func (f *sqliteFile) queryUnwritten(ctx context.Context, query string, args []any) (r row, err error) {
	for range attempts {
		before, err := os.Stat(f.path)
		if err != nil {
			return r, err
		}
		opened := f.hasLog()
		db, err := f.open(!opened)
		if err != nil {
			return r, err
		}
		r, err = queryRow(ctx, db, query, args)
		db.Close() // nothing was written
		if f.needsWriting(err) {
			return r, fmt.Errorf("%w: another program has not closed this database in WAL mode; "+
				"open it with that program, or let Starling write to the folder of %s", err, f.path)
		}
		if opened || f.isUntouchedSince(before) {
			return r, err
		}
	}
	return r, fmt.Errorf("%s changed during each of %d attempts to read it", f.path, attempts)
}

// isUntouchedSince reports whether no program has opened or changed the file since an earlier Stat.
func (f *sqliteFile) isUntouchedSince(before fs.FileInfo) bool {
	after, err := os.Stat(f.path)
	if err != nil || f.hasLog() {
		return false
	}
	return after.ModTime().Equal(before.ModTime()) && after.Size() == before.Size()
}

// hasLog reports whether the database may have changes that are only in its log.
func (f *sqliteFile) hasLog() bool {
	_, err := os.Stat(f.path + "-wal")
	return !errors.Is(err, fs.ErrNotExist)
}
