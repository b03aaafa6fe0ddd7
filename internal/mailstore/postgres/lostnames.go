package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// PostgreSQL takes a zeroed page for an empty one, so a damaged table looks as if its users did not
// exist. The other tables still have traces of them.

// tracesQuery reports whether one table knows the name $1, although another lacks its row. The
// subqueries read columns that their index lacks, because an index still has the lost rows.
const tracesQuery = `SELECT
	(EXISTS (SELECT FROM names WHERE name = $1) OR EXISTS (SELECT FROM users WHERE name = $1))
	AND (SELECT a.uidvalidity + m.uidnext
		FROM users u JOIN accounts a ON a.account = u.account JOIN mailboxes m ON m.account = u.account
		WHERE u.name = (SELECT username FROM names WHERE name = $1) AND m.name = 'INBOX') IS NULL
	OR EXISTS (SELECT FROM directory_names WHERE name = $1)
	AND (SELECT state FROM directory WHERE account = (SELECT account FROM directory_names WHERE name = $1)) IS NULL`

// censusQuery reports whether users lack their own names. Then aliases may be lost too, which leave
// no trace.
const censusQuery = `SELECT
	(SELECT count(*) FROM users) > (SELECT count(*) FROM names WHERE name = username)
	OR EXISTS (SELECT FROM directory d
		WHERE NOT EXISTS (SELECT FROM directory_names n WHERE n.name = d.username AND n.account = d.account))`

// censusLife is how long a result of censusQuery is used. The query reads all names.
const censusLife = time.Minute

// A nameCensus is the last result of censusQuery.
type nameCensus struct {
	mu   sync.Mutex
	at   time.Time
	lost bool
}

// unknownName returns the error for a name without a user: of kind Corrupt if lost rows may be the
// cause. traced is the result of tracesQuery.
func (s *Store) unknownName(ctx context.Context, op, name string, traced bool) error {
	if traced {
		return corrupt(op, fmt.Errorf("rows of the user %s are missing", name))
	}
	lost, err := s.namesAreLost(ctx, op)
	if err != nil {
		return err
	}
	if lost {
		return corrupt(op, errors.New("names of users are missing"))
	}
	return refuse(mailbox.NonExistent, op, "no such user")
}

func (s *Store) namesAreLost(ctx context.Context, op string) (bool, error) {
	census := &s.names
	census.mu.Lock()
	defer census.mu.Unlock()
	if time.Since(census.at) < censusLife {
		return census.lost, nil
	}
	if err := s.rows(ctx, op, censusQuery, records.Into(&census.lost)); err != nil {
		return false, err
	}
	census.at = time.Now()
	return census.lost, nil
}
