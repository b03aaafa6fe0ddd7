package postgres

import (
	"context"
	"fmt"
	"hash/fnv"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore/records"
)

// identityQuery does not use the table store, because a copy of the files, or one made by CREATE
// DATABASE, has the same row as the original. Nor does it use the server's address, which depends
// on the node's route to it.
const identityQuery = `SELECT current_database() || ' on the server started at ' ||
	to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US') || ' UTC'`

// Identity returns a readable text that is equal for all nodes that use the same database at the
// same time, and differs for any copy of it. It changes with a restart or failover of the server.
func (s *Store) Identity(ctx context.Context) (string, error) {
	var identity string
	err := s.onConn(ctx, func(c *pgx.Conn) error {
		return send(ctx, c, []stmt{{SQL: identityQuery, Scan: records.Into(&identity)}})
	})
	if err != nil {
		return "", unavailable("identify database", err)
	}
	return identity, nil
}

// Source returns a hash of the facts in Identity, for the server to which this node last connected.
// It does not wait for the database.
func (s *Store) Source() uint64 { return s.primary.source.Load() }

// source returns the server's Store.Source. Nodes of different versions compare it.
func (c candidate) source() uint64 {
	hash := fnv.New64a()
	fmt.Fprintf(hash, "%d %s", c.started.UnixMicro(), c.database)
	return hash.Sum64()
}
