package sqlite

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"github.com/pressly/goose/v3"
	_ "modernc.org/sqlite" // the driver for goose

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// applicationID marks a database as Starling's ("Star").
const applicationID = 0x53746172

// pageSize is the page size of a new database in bytes. An APPEND changes some ten pages, and
// SQLite writes all of them to its log. With 4,096 bytes the log gets 1.6 times as much; with
// 1,024, reading a body of 20 KB takes a quarter longer.
const pageSize = 2048

//go:embed migrations/*.sql
var migrations embed.FS

// migrate updates the database to the newest schema, and creates it if it does not exist. It refuses
// databases of other programs and of newer versions.
func (s *Store) migrate(ctx context.Context) (err error) {
	if err := claim(s.path); err != nil {
		return err
	}
	// Other interfaces need a further file for the log's index, which a full disk cannot take.
	const format = "file:%s?vfs=%s&_pragma=synchronous(FULL)&_pragma=busy_timeout(5000)"
	dsn := fmt.Sprintf(format, (&url.URL{Path: s.path}).EscapedPath(), vfsExclusive)
	db, err := sql.Open("sqlite", dsn)
	if err != nil {
		return err
	}
	db.SetMaxOpenConns(1)
	defer func() {
		if e := db.Close(); err == nil {
			err = e
		}
	}()
	files, err := fs.Sub(migrations, "migrations")
	if err != nil {
		return err
	}
	p, err := goose.NewProvider(goose.DialectSQLite3, db, files, goose.WithDisableGlobalRegistry(true))
	if err != nil {
		return err
	}
	have, newest, err := p.GetVersions(ctx)
	if err != nil {
		return err
	}
	if have > newest {
		return fmt.Errorf("the database has schema %d, this program knows up to %d: use the newer program", have, newest)
	}
	convert := func() error {
		if _, err := p.Up(ctx); err != nil {
			return err
		}
		_, err = db.ExecContext(ctx, fmt.Sprintf("PRAGMA user_version = %d", newest))
		return err
	}
	if have == 0 || have == newest {
		for _, copied := range s.earlierFolders() {
			if !exists(copied) {
				continue
			}
			s.o.Log.Info().Str("folder", copied).
				Msg("this folder still has a copy of the mail from before the last upgrade; delete it when you do not need it any more")
		}
		return convert()
	}
	var complete int64 // the schema after the last conversion that has ended
	if err := db.QueryRowContext(ctx, "PRAGMA user_version").Scan(&complete); err != nil {
		return err
	}
	resumed := complete != have
	return s.upgrade(ctx, have, newest, resumed, convert)
}

// makePrivate creates the file of a new database, because SQLite would make it readable for all
// users of the machine. SQLite gives the database's log and the index of the log the same mode.
func makePrivate(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// claim marks a new database as Starling's, and checks the mark of an existing one. A new database
// also gets its page size and its journal mode, which are permanent.
func claim(path string) (err error) {
	if err := makePrivate(path); err != nil {
		return err
	}
	c, err := sqlite3.Open(path, vfsExclusive)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	id, err := integer(c, "PRAGMA application_id")
	if err != nil {
		return err
	}
	tables, err := integer(c, "SELECT count(*) FROM sqlite_schema")
	if err != nil {
		return err
	}
	switch {
	case id == applicationID:
		return nil
	case id == backupID:
		return adoptBackup(c, filepath.Dir(path))
	case id != 0 || tables != 0:
		return fmt.Errorf("the database is not a mail store of Starling: its application ID is %#x", id)
	}
	return execAll(c,
		fmt.Sprintf("PRAGMA page_size = %d", pageSize), // must precede the first write
		"PRAGMA journal_mode = WAL",
		fmt.Sprintf("PRAGMA application_id = %d", applicationID))
}
