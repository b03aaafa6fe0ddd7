package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/rs/zerolog"
)

// unindexedPart selects a partition of the feed that lacks its part of feed_by_seq, and that this role may
// index. Maintenance reports the partitions of other roles when they expire.
const unindexedPart = `SELECT c.relname::text FROM pg_inherits p JOIN pg_class c ON c.oid = p.inhrelid
	WHERE p.inhparent = to_regclass('feed') AND to_regclass('feed_by_seq') IS NOT NULL
		AND pg_has_role(c.relowner, 'USAGE')
		AND NOT EXISTS (SELECT FROM pg_inherits i JOIN pg_index x ON x.indexrelid = i.inhrelid
			WHERE i.inhparent = to_regclass('feed_by_seq') AND x.indrelid = c.oid)
	ORDER BY c.relname LIMIT 1`

// indexFeed builds the index feed_by_seq for the partitions that are older than it, while other nodes
// write to them. After an interruption, the next start continues.
func indexFeed(ctx context.Context, db *sql.DB, log zerolog.Logger) (err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	name, err := findUnindexedPart(ctx, conn)
	if err != nil || name == "" {
		return err
	}
	locker, err := migrationLocker()
	if err != nil {
		return err
	}
	err = locker.SessionLock(ctx, conn)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locker.SessionUnlock(context.WithoutCancel(ctx), conn)) }()
	for {
		name, err := findUnindexedPart(ctx, conn)
		if err != nil || name == "" {
			return err
		}
		log.Info().Str("partition", name).Msg("building an index of the feed")
		err = indexPart(ctx, conn, name)
		if err == nil {
			continue
		}
		next, _ := findUnindexedPart(ctx, conn)
		if next == name { // otherwise maintenance has dropped the partition meanwhile
			return fmt.Errorf("the index of the partition %s cannot be built: %w", name, err)
		}
	}
}

// findUnindexedPart returns the result of unindexedPart, or "".
func findUnindexedPart(ctx context.Context, conn *sql.Conn) (name string, err error) {
	err = conn.QueryRowContext(ctx, unindexedPart).Scan(&name)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return name, err
}

func indexPart(ctx context.Context, conn *sql.Conn, name string) error {
	table := pgx.Identifier{name}.Sanitize()
	index := pgx.Identifier{name + "_by_seq"}.Sanitize()
	for _, statement := range []string{
		`DROP INDEX CONCURRENTLY IF EXISTS ` + index, // of an interrupted attempt
		`CREATE INDEX CONCURRENTLY ` + index + ` ON ` + table + ` (seq)`,
		`ALTER INDEX feed_by_seq ATTACH PARTITION ` + index,
	} {
		_, err := conn.ExecContext(ctx, statement)
		if err != nil {
			return err
		}
	}
	return nil
}
