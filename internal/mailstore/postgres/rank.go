package postgres

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// A rank orders the servers that have copies of one database and accept writes. The server with the
// highest rank is the primary. The rank of a server never falls, so a lower rank than a node has
// seen before belongs to a deposed primary or to an old backup.
type rank struct {
	Database string // incarnation without the timeline; empty: the server does not tell its timeline
	Declared int64  // store.declared: an operator's decision overrides timelines
	Timeline uint64
	// Adopted is store.adopted, or notAdopted. Two promoted standbys can have the same timeline.
	// Then the one that nodes have used first ranks higher.
	Adopted int64
}

const notAdopted = math.MaxInt64

// compare returns a positive number if r is higher than other. The ranks of different databases
// cannot be compared.
func (r rank) compare(other rank) (order int, ok bool) {
	order = cmp.Or(
		cmp.Compare(r.Declared, other.Declared),
		cmp.Compare(r.Timeline, other.Timeline),
		cmp.Compare(other.Adopted, r.Adopted), // the earlier adoption ranks higher
	)
	sameDatabase := r.Database != "" && r.Database == other.Database
	return order, sameDatabase
}

// adopts reports whether r differs from other only in that a node has begun to use the server.
func (r rank) adopts(other rank) bool {
	r.Adopted = notAdopted
	return r == other
}

func (r rank) below(other rank) bool {
	order, ok := r.compare(other)
	return ok && order < 0
}

// A candidate is a server that accepts writes.
type candidate struct {
	rank
	incarnation string
	started     time.Time // of the server's process
	database    string    // its name on the server
	deposed     bool      // a node has seen a server with a higher rank, and has recorded this here
}

// inspect reads the rank of a server. The error is errStandby for a standby.
func (s *Store) inspect(ctx context.Context, c *pgx.Conn) (server candidate, err error) {
	var standby bool
	// The row is read as JSON, because it may be missing, or lack columns before the migration.
	var row struct {
		Life, Deposed     string
		Declared, Adopted int64
	}
	const query = `SELECT pg_is_in_recovery(), pg_postmaster_start_time(), current_database(),
		coalesce((SELECT to_jsonb(store) FROM store), '{}')`
	if err := c.QueryRow(ctx, query).Scan(&standby, &server.started, &server.database, &row); err != nil {
		return server, err
	}
	if standby {
		return server, errStandby
	}
	server.incarnation, err = s.incarnationOf(ctx, c)
	if err != nil {
		return server, err
	}
	database, timeline := splitIncarnation(server.incarnation)
	if timeline == 0 || row.Life == "" {
		return server, nil
	}
	server.rank = rank{Database: database, Declared: row.Declared, Timeline: timeline, Adopted: row.Adopted}
	server.deposed = row.Deposed == server.incarnation
	if strings.TrimSuffix(row.Life, jumpingSuffix) != server.incarnation {
		server.Adopted = notAdopted
	}
	return server, nil
}

// splitIncarnation separates the timeline from the rest of an incarnation. The timeline is 0 if it
// is missing.
func splitIncarnation(incarnation string) (database string, timeline uint64) {
	parts := strings.Split(incarnation, "-")
	if len(parts) != 3 {
		return "", 0
	}
	timeline, _ = strconv.ParseUint(parts[1], 16, 32)
	return parts[0] + "-" + parts[2], timeline
}

// refusal returns an error if the candidate has a successor. The rank known must be from before the
// candidate was inspected, because the rank of the same server may have risen since.
func (server candidate) refusal(known rank) error {
	var why string
	switch {
	case server.deposed:
		why = "a node has seen another server take over"
	case !server.below(known):
		return nil
	case server.Declared < known.Declared:
		why = "an operator has chosen another server or state since"
	default:
		why = fmt.Sprintf("this node has seen another server on timeline %d", known.Timeline)
	}
	return fmt.Errorf("the database server is a deposed primary or an old backup: it is on timeline %d, and %s; "+
		"to use it and give up all later changes, run there: UPDATE store SET life = 'restored'", server.Timeline, why)
}
