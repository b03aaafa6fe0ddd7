package postgres

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// migrations are numbered without gaps. docs/internals/design/postgresql.md#schema-changes lists
// the changes that they may make while nodes of an earlier version run.
//
//go:embed migrations/*.sql
var migrations embed.FS

const (
	// migrateLockTimeout is how long a migration waits for a table. Meanwhile all later statements
	// for the table wait too.
	migrateLockTimeout = 2 * time.Second
	// migrateEvery is the interval between attempts to migrate tables that are in use.
	migrateEvery = time.Second
	// migrateWait is how long a node waits for another node's migrations, in seconds. A migration
	// may build an index.
	migrateWait = 24 * 60 * 60
)

// migrate brings the database to the newest schema, under an advisory lock, while other nodes work
// on it. It returns the schema that this program knows. It refuses a database that needs a newer
// program, and with noUpgrade also one with the schema of an earlier program. If a table is in use
// for long, it tries again until ctx ends.
func migrate(
	ctx context.Context, config *pgx.ConnConfig, files fs.FS, noUpgrade bool, log zerolog.Logger,
) (known int64, err error) {
	for {
		known, err = migrateOnce(ctx, config, files, noUpgrade, log)
		// Try again only if the tables were in use, or if other transactions had locked them in
		// another order.
		if s := stateOf(err); s != stateLocked && s != stateDeadlock {
			return known, err
		}
		log.Warn().Err(err).
			Msg("the database's tables are in use, perhaps by the move of an account: trying again to change the schema")
		if pause.Sleep(ctx, migrateEvery) != nil {
			return known, err
		}
	}
}

func migrateOnce(
	ctx context.Context, config *pgx.ConnConfig, files fs.FS, noUpgrade bool, log zerolog.Logger,
) (known int64, err error) {
	db, p, err := schema(config, files)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	have, known, err := p.GetVersions(ctx)
	if err != nil {
		return known, err
	}
	if noUpgrade && 0 < have && have < known {
		text := fmt.Sprintf("the database has the schema %d of an earlier version, this program uses %d. "+
			"Start a server of this version, which updates the database, or use the earlier program", have, known)
		return known, refuse(mailbox.Cannot, "open store", text)
	}
	if have < known {
		begun := time.Now()
		log.Info().Int64("from", have).Int64("to", known).Msg("bringing the database's schema up to date")
		if _, err := p.Up(ctx); err != nil {
			return known, fmt.Errorf("the database's schema cannot be changed from %d to %d: %w", have, known, err)
		}
		log.Info().Int64("to", known).Dur("took", time.Since(begun)).Msg("the database's schema is up to date")
	}
	var since int64
	if err := db.QueryRowContext(ctx, schemaQuery).Scan(&have, &since); err != nil {
		return known, err
	}
	if err := fits(known, have, since); err != nil {
		return known, &mailbox.Error{Kind: mailbox.Cannot, Op: "open store", Text: err.Error(), Err: err}
	}
	if have > known {
		log.Warn().Int64("schema", have).Int64("known", known).
			Msg("a later version has changed the database's schema; this program can still work on it")
	}
	if noUpgrade {
		return known, nil
	}
	return known, indexFeed(ctx, db, log)
}

// schemaQuery reads the schema of a database, and the schema that a program must know to work on
// it.
const schemaQuery = `SELECT max(version_id), (SELECT since FROM compatibility) FROM goose_db_version`

// fits returns an error if a program cannot work on a database. The program knows the schema with
// the number known. The database has the schema with the number have, and accepts only programs
// that know at least the schema with the number since.
func fits(known, have, since int64) error {
	switch {
	case since > known:
		return fmt.Errorf("the database has schema %d, for programs that know schema %d or later; "+
			"this one knows %d: use the newer program", have, since, known)
	case have < known:
		return fmt.Errorf("the database has schema %d, and had %d when this program opened it: restart the program",
			have, known)
	}
	return nil
}

// schema returns the migrations of a database, with the connections that they use.
func schema(config *pgx.ConnConfig, files fs.FS) (*sql.DB, *goose.Provider, error) {
	// A migration may take longer than the statements of mail requests, which do not wait for it.
	own := settings{
		[]string{"statement_timeout", "idle_in_transaction_session_timeout", "lock_timeout"},
		[]string{"0", "0", fmt.Sprint(migrateLockTimeout.Milliseconds())},
	}
	locker, err := migrationLocker()
	if err != nil {
		return nil, nil, err
	}
	prepare := func(ctx context.Context, c *pgx.Conn) error {
		if err := checkPlace(ctx, c); err != nil {
			return err
		}
		return own.apply(ctx, c)
	}
	db := stdlib.OpenDB(*config, stdlib.OptionAfterConnect(prepare))
	p, err := goose.NewProvider(goose.DialectPostgres, db, files,
		goose.WithDisableGlobalRegistry(true), goose.WithSessionLocker(locker))
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return db, p, nil
}

// migrationLocker returns the advisory lock under which one node changes the schema.
func migrationLocker() (lock.SessionLocker, error) {
	return lock.NewPostgresSessionLocker(lock.WithLockTimeout(1, migrateWait))
}
