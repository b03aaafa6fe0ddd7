package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/starling-mail/starling/mailbox"
)

const poolTooSmall = "PgBouncer has too few connections for this node: " +
	"set default_pool_size to at least the number of nodes times store.postgres.connections"

// checkPooler finds out whether PgBouncer or a similar program is in front of the server, and can
// serve this node. Such a program reports process IDs of its own.
func (s *Store) checkPooler(ctx context.Context, config *pgxpool.Config) error {
	used := make(map[uint32]bool) // the processes of the server that have answered
	for len(used) < s.o.Connections {
		c, pid, err := connectPooled(ctx, config.ConnConfig)
		if c != nil {
			defer c.Close(context.WithoutCancel(ctx)) // the others must not get this connection meanwhile
		}
		switch {
		case err != nil && len(used) == 0:
			return wireError(err)
		case err != nil && len(used) == 1:
			return unavailable("open store", fmt.Errorf("%s: %w", poolTooSmall, err))
		case err != nil:
			s.o.Log.Warn().Err(err).Int("available", len(used)).Int("connections", s.o.Connections).
				Msg(poolTooSmall + "; until then clients may have to wait")
			return nil
		case pid == c.PgConn().PID():
			return nil
		case used[pid]:
			return refuse(mailbox.Cannot, "open store",
				"PgBouncer gives one connection of the database to several clients: set pool_mode = session")
		}
		used[pid] = true
		s.primary.pooled = true
	}
	// The node keeps its connections, so that the next node finds out whether there are enough.
	config.MinConns = config.MaxConns
	return nil
}

// connectPooled opens a connection and returns the server's process that answers it. The setting
// makes poolers that look at the statements keep this process for the connection.
func connectPooled(ctx context.Context, config *pgx.ConnConfig) (c *pgx.Conn, pid uint32, err error) {
	ctx, cancel := context.WithTimeout(ctx, config.ConnectTimeout)
	defer cancel()
	if c, err = pgx.ConnectConfig(ctx, config); err != nil {
		return nil, 0, err
	}
	const query = `SELECT pg_backend_pid(), set_config('starling.pooler', 'yes', false)`
	err = c.QueryRow(ctx, query, pgx.QueryExecModeSimpleProtocol).Scan(&pid, nil)
	return c, pid, err
}

// firstStatement runs the first statement of a connection. PgBouncer accepts more connections than
// it can serve, and lets this statement wait.
func firstStatement(ctx context.Context, c *pgx.Conn, run func(context.Context, *pgx.Conn) error) error {
	limited, cancel := context.WithTimeout(ctx, cmp.Or(c.Config().ConnectTimeout, connectTimeout))
	defer cancel()
	err := run(limited, c)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return fmt.Errorf("the database does not answer a new connection; perhaps PgBouncer's pool is too small: %w", err)
	}
	return err
}
