package postgres

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/internal/records"
)

const (
	heartbeatEvery = time.Second
	// confirmWait is how long nodes wait for each other's confirmations after a promotion.
	confirmWait = 5 * time.Second
	// switchWait is how long after the last heartbeat requests wait for a standby's promotion.
	switchWait = 15 * time.Second
	// maxCommits limits guarantor.commits while heartbeats fail.
	maxCommits = 100_000
	// guarantorLock is the first key of the advisory lock that all connections of a guarantor hold.
	guarantorLock = 0x53746177
)

// localCommit keeps a transaction from waiting for a synchronous standby.
const localCommit = `SELECT set_config('synchronous_commit', 'local', true)`

// A guarantor can tell whether a promoted standby has every change that this process has made or
// seen. A standby has a prefix of the primary's commits. So if it has the guarantor's last
// heartbeat, it has all earlier commits of all nodes. Each later commit is in the list of the
// guarantor that made it. If all guarantors confirm, no client has seen a lost change, and no
// number need jump.
type guarantor struct {
	id int32
	// committing is held for reading from the sending of a commit until it is in the list.
	committing sync.RWMutex

	mu         sync.Mutex
	joined     bool      // the table witnesses has had a row of this process
	beat       int64     // the last heartbeat that the server has answered
	beatAt     time.Time // and its time
	commits    []feedRow // changes that may have been committed after this heartbeat
	doubts     int       // events since this heartbeat that rule out a proof
	unlisted   bool      // at this heartbeat, a node of an earlier version was connected: it is no guarantor
	replicated bool      // at this heartbeat, the server had a standby
}

func (g *guarantor) doubt() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.doubts++
}

// commit sends the last statements of a transaction. Without an answer it may be committed too, and
// other nodes may have read its changes.
func (g *guarantor) commit(t *tx) error {
	g.committing.RLock()
	defer g.committing.RUnlock()
	err := send(t.ctx, t.c, t.last(), t.guess)
	if len(t.events) == 0 || err != nil && (!unanswered(err) || stateOf(err) == stateShutdown) {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if row, ok := t.feedRow(); ok && len(g.commits) < maxCommits {
		g.commits = append(g.commits, row)
	} else {
		g.doubts++
	}
	return err
}

// expectsPrimary reports whether a switch-over may be in progress.
func (s *Store) expectsPrimary() bool {
	g := &s.guarantor
	g.mu.Lock()
	defer g.mu.Unlock()
	return (g.replicated || len(s.primary.hosts) > 1) && time.Since(g.beatAt) < switchWait
}

// join makes sure that the table has the guarantor's row, before a new connection is used.
func (g *guarantor) join(ctx context.Context, c *pgx.Conn) error {
	g.mu.Lock()
	beat := g.beat
	g.joined = true
	g.mu.Unlock()
	err := send(ctx, c, []stmt{{SQL: localCommit},
		{SQL: `INSERT INTO witnesses (id, beat) SELECT $1, $2 WHERE NOT EXISTS (SELECT FROM witnesses WHERE id = $1) ON CONFLICT DO NOTHING`, Args: []any{g.id, beat}}}, false)
	if state := stateOf(err); state == stateReadOnly || state == stateDiskFull {
		return nil // mail can still be read, and a later heartbeat adds the row
	}
	return err
}

// heartbeat records that the guarantor is alive, and removes the rows of processes that have lost
// all their connections.
func (s *Store) heartbeat(ctx context.Context) (err error) {
	g := &s.guarantor
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	defer func() {
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && s.primary.currentSockets().alive() {
			g.doubt() // a silent server may still serve nodes that this one does not know
		}
	}()
	c, err := s.acquireOnce(ctx)
	if err != nil {
		return err
	}
	defer c.Release()
	g.mu.Lock()
	beat, commits, doubts := g.beat+1, len(g.commits), g.doubts
	g.mu.Unlock()
	var unlisted, replicated bool
	var is continuity
	line := s.line.Load()
	if err := send(ctx, c.Conn(), []stmt{
		{SQL: localCommit},
		{SQL: `INSERT INTO witnesses (id, beat) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET beat = excluded.beat, at = excluded.at`, Args: []any{g.id, beat}},
		{SQL: `DELETE FROM witnesses WHERE CASE WHEN id <> $2 AND at < clock_timestamp() - interval '3 s' THEN pg_try_advisory_xact_lock($1, id) END`, Args: []any{guarantorLock, g.id}},
		{SQL: `SELECT EXISTS (SELECT FROM pg_stat_replication), EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database()
			AND application_name = current_setting('application_name') AND backend_start < now() - interval '1 s'
			AND pid NOT IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND classid::bigint = $1 AND pid IS NOT NULL))`,
			Args: []any{guarantorLock}, Scan: records.Into(&replicated, &unlisted)},
		{SQL: `SELECT ` + lineColumns + ` FROM store`, Scan: records.Into(&is.system, &is.line, &is.steps, &is.jumping)},
	}, false); err != nil {
		return err
	}
	if s.line.Load() == line { // otherwise the answer is already outdated
		s.continueFrom(is)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.beat, g.beatAt, g.unlisted = beat, time.Now(), unlisted
	g.commits, g.doubts = slices.Clone(g.commits[commits:]), g.doubts-doubts
	g.replicated = replicated
	return nil
}

// keepBeating sends heartbeats until ctx ends. Errors are not logged: requests report them.
func (s *Store) keepBeating(ctx context.Context) {
	for pause.Sleep(ctx, heartbeatEvery) == nil {
		_ = s.heartbeat(ctx)
	}
}

// leave removes the guarantor's row after its last commit, so that no node waits for it. If this
// fails, other nodes remove the row.
func (s *Store) leave() {
	ctx, cancel := context.WithTimeout(s.ctx, closeTimeout)
	defer cancel()
	for _, c := range s.pool.AcquireAllIdle(ctx) {
		if ctx.Err() == nil && send(ctx, c.Conn(), []stmt{{SQL: localCommit}, {SQL: `DELETE FROM witnesses WHERE id = $1`, Args: []any{s.guarantor.id}}}, false) == nil {
			cancel()
		}
		c.Release()
	}
}

// confirm records that the promoted server of c has all changes that the guarantor knows of. If
// this is not certain, it returns the reason. A process that has just started has nothing to
// confirm.
func (g *guarantor) confirm(ctx context.Context, c *pgx.Conn, life string) (objection string, err error) {
	g.committing.Lock() // all connections to the old primary are closed, so this does not take long
	g.mu.Lock()
	joined, beat, commits, doubts, unlisted := g.joined, g.beat, slices.Clone(g.commits), g.doubts, g.unlisted
	g.mu.Unlock()
	g.committing.Unlock()
	switch {
	case !joined:
		return "", nil
	case unlisted:
		return "a node of an earlier version was connected", nil
	case doubts > 0:
		return "the old primary has not shut down in order", nil
	}
	xids, times := make([]string, len(commits)), make([]time.Time, len(commits))
	for i, row := range commits {
		xids[i], times[i] = row.xid(), row.At
	}
	complete := false
	err = send(ctx, c, []stmt{{SQL: localCommit}, {SQL: `UPDATE witnesses SET confirms = $2 WHERE id = $1 AND beat >= $3 AND NOT EXISTS
		(SELECT FROM unnest($4::text[]::xid8[], $5::timestamptz[]) AS c(xid, at) WHERE NOT EXISTS (SELECT FROM feed f WHERE f.xid = c.xid AND f.at = c.at OFFSET 0))
		RETURNING true`, Args: []any{g.id, life, beat, xids, times}, Scan: records.Into(&complete)}}, false)
	if !complete {
		objection = "the new primary lacks commits of this node"
	}
	return objection, err
}

// awaitGuarantors waits until all guarantors have confirmed that the promoted server of c lacks
// nothing, or another node has decided. Otherwise it returns the reason why numbers must jump.
func (s *Store) awaitGuarantors(ctx context.Context, c *pgx.Conn, life, recorded string) (objection string, err error) {
	if objection, err := s.guarantor.confirm(ctx, c, life); objection != "" || err != nil {
		return objection, err
	}
	for end := time.Now().Add(confirmWait); time.Now().Before(end); pause.Sleep(ctx, askEvery) {
		var decided bool
		var confirmed *bool
		if err := c.QueryRow(ctx, `SELECT replace(life, $3, '') <> $2, (SELECT bool_and(confirms = $1) FROM witnesses) FROM store`, life, recorded, jumpingSuffix).
			Scan(&decided, &confirmed); err != nil {
			return "", err
		}
		switch {
		case decided:
			return "another node has decided", nil
		case confirmed == nil:
			return "no node ran during the switch-over", nil
		case *confirmed:
			return "", nil
		}
	}
	return "not all nodes have confirmed that the new primary has their commits", nil
}
