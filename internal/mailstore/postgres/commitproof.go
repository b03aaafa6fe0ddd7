package postgres

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore/records"
)

const (
	heartbeatEvery = time.Second
	// confirmWait is how long nodes wait for each other's confirmations after a promotion.
	confirmWait = 5 * time.Second
	// switchWait is how long after the last heartbeat requests wait for a standby's promotion.
	switchWait = 15 * time.Second
	// maxCommits limits commitProof.commits while heartbeats fail.
	maxCommits = 100_000
	// processLock is the first key of the advisory lock that all connections of a process hold.
	processLock = 0x53746177
)

// localCommit keeps a transaction from waiting for a synchronous standby.
const localCommit = `SELECT set_config('synchronous_commit', 'local', true)`

// A commitProof can tell whether a promoted standby has every change that this process has made or
// seen. A standby has a prefix of the primary's commits. So if it has the process's last heartbeat,
// it has all earlier commits of all nodes. Each later commit is in the list of the process that
// made it. If all processes confirm, no client has seen a lost change, and no number need jump.
//
// The table witnesses has a row for each commitProof. It is unrelated to the witness nodes of a
// pool of servers.
type commitProof struct {
	id int32
	// committing is held for reading from the sending of a commit until it is in the list.
	committing sync.RWMutex

	mu            sync.Mutex
	joined        bool      // the table witnesses has had a row of this process
	beat          int64     // the last heartbeat that the server has answered
	beatAt        time.Time // and its time
	commits       []feedRow // changes that may have been committed after this heartbeat
	invalidations int       // events since this heartbeat that rule out a proof
	replicated    bool      // at this heartbeat, the server had a standby
}

// invalidate rules out a proof until the next heartbeat.
func (p *commitProof) invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.invalidations++
}

// commit sends the last statements of a transaction. Without an answer it may be committed too, and
// other nodes may have read its changes.
func (p *commitProof) commit(t *tx) error {
	p.committing.RLock()
	defer p.committing.RUnlock()
	err := sendPipeline(t.ctx, t.c, t.last(), t.guess)
	maybeCommitted := err == nil || unanswered(err) && stateOf(err) != stateShutdown
	if len(t.events) == 0 || !maybeCommitted {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if row, ok := t.feedRow(); ok && len(p.commits) < maxCommits {
		p.commits = append(p.commits, row)
	} else {
		p.invalidations++
	}
	return err
}

// expectsPrimary reports whether a switch-over may be in progress.
func (s *Store) expectsPrimary() bool {
	p := &s.proof
	p.mu.Lock()
	defer p.mu.Unlock()
	return (p.replicated || len(s.primary.hosts) > 1) && time.Since(p.beatAt) < switchWait
}

// lock marks a new connection as one of this process.
func (p *commitProof) lock(ctx context.Context, c *pgx.Conn) error {
	_, err := c.Exec(ctx, `SELECT pg_advisory_lock_shared($1, $2)`, processLock, p.id)
	return err
}

// join makes sure that the table has this process's row, before a new connection is used.
func (p *commitProof) join(ctx context.Context, c *pgx.Conn) error {
	p.mu.Lock()
	beat := p.beat
	p.joined = true
	p.mu.Unlock()
	const addRow = `INSERT INTO witnesses (id, beat) SELECT $1, $2
		WHERE NOT EXISTS (SELECT FROM witnesses WHERE id = $1) ON CONFLICT DO NOTHING`
	err := send(ctx, c, []stmt{{SQL: localCommit}, {SQL: addRow, Args: []any{p.id, beat}}})
	if state := stateOf(err); state == stateReadOnly || state == stateDiskFull {
		return nil // mail can still be read, and a later heartbeat adds the row
	}
	return err
}

// The statements of a heartbeat.
const (
	recordHeartbeat = `INSERT INTO witnesses (id, beat) VALUES ($1, $2)
		ON CONFLICT (id) DO UPDATE SET beat = excluded.beat, at = excluded.at`
	// A process is dead if its advisory lock is free: it has no connection left.
	removeDeadProcesses = `DELETE FROM witnesses WHERE CASE WHEN id <> $2 AND at < clock_timestamp() - interval '3 s'
		THEN pg_try_advisory_xact_lock($1, id) END`
	hasStandby = `SELECT EXISTS (SELECT FROM pg_stat_replication)`
)

// heartbeat records that this process is alive, and removes the rows of processes that have lost
// all their connections.
func (s *Store) heartbeat(ctx context.Context) (err error) {
	p := &s.proof
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	defer func() {
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && s.primary.currentSockets().alive() {
			p.invalidate() // a silent server may still serve nodes that this one does not know
		}
	}()
	c, err := s.acquireOnce(ctx)
	if err != nil {
		return err
	}
	defer c.Release()
	p.mu.Lock()
	beat := p.beat + 1
	// The heartbeat covers the commits and invalidations until now. Later ones must stay.
	commits := len(p.commits)
	invalidations := p.invalidations
	p.mu.Unlock()
	var replicated, synchronous bool
	var state continuity
	line := s.line.Load()
	err = send(ctx, c.Conn(), []stmt{
		{SQL: synchronousQuery, Scan: records.Into(&synchronous)},
		{SQL: localCommit},
		{SQL: recordHeartbeat, Args: []any{p.id, beat}},
		{SQL: removeDeadProcesses, Args: []any{processLock, p.id}},
		{SQL: hasStandby, Scan: records.Into(&replicated)},
		state.readLine(),
	})

	if err != nil {
		return err
	}
	s.standby.synchronous.Store(synchronous)
	if synchronous {
		pause.Wake(s.standby.due)
	}
	if s.line.Load() == line { // otherwise the answer is already outdated
		s.continueFrom(state)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.beat = beat
	p.beatAt = time.Now()
	p.commits = slices.Clone(p.commits[commits:])
	p.invalidations -= invalidations
	p.replicated = replicated
	return nil
}

// keepBeating sends heartbeats until ctx ends. Errors are not logged: requests report them.
func (s *Store) keepBeating(ctx context.Context) {
	for pause.Sleep(ctx, heartbeatEvery) == nil {
		_ = s.heartbeat(ctx)
	}
}

// leave removes this process's row after its last commit, so that no node waits for it. If this
// fails, other nodes remove the row.
func (s *Store) leave() {
	ctx, cancel := context.WithTimeout(s.ctx, closeTimeout)
	defer cancel()
	// No connection may be idle: those of cancelled background tasks are closed.
	c, err := s.acquireOnce(ctx)
	if err != nil {
		return
	}
	defer c.Release()
	_ = send(ctx, c.Conn(), []stmt{
		{SQL: localCommit},
		{SQL: `DELETE FROM witnesses WHERE id = $1`, Args: []any{s.proof.id}},
	})
}

// confirm records that the promoted server of c has all changes that this process knows of. If
// this is not certain, it returns the reason. A process that has just started has nothing to
// confirm.
func (p *commitProof) confirm(ctx context.Context, c *pgx.Conn, incarnation string) (jumpReason string, err error) {
	p.committing.Lock() // all connections to the old primary are closed, so this does not take long
	p.mu.Lock()
	joined := p.joined
	beat := p.beat
	commits := slices.Clone(p.commits)
	invalidations := p.invalidations
	p.mu.Unlock()
	p.committing.Unlock()
	switch {
	case !joined:
		return "", nil
	case invalidations > 0:
		return "the old primary has not shut down in order", nil
	}
	xids, times := make([]string, len(commits)), make([]time.Time, len(commits))
	for i, row := range commits {
		xids[i], times[i] = row.xid(), row.At
	}
	const confirmIfComplete = `UPDATE witnesses SET confirms = $2 WHERE id = $1 AND beat >= $3
		AND NOT EXISTS (SELECT FROM unnest($4::text[]::xid8[], $5::timestamptz[]) AS c(xid, at)
			WHERE NOT EXISTS (SELECT FROM feed f WHERE f.xid = c.xid AND f.at = c.at OFFSET 0))
		RETURNING true`
	complete := false
	err = send(ctx, c, []stmt{
		{SQL: localCommit},
		{SQL: confirmIfComplete, Args: []any{p.id, incarnation, beat, xids, times}, Scan: records.Into(&complete)},
	})

	if !complete {
		jumpReason = "the new primary lacks commits of this node"
	}
	return jumpReason, err
}

// awaitProofs waits until all processes have confirmed that the promoted server of c lacks
// nothing, or another node has decided. Otherwise it returns the reason why numbers must jump.
func (s *Store) awaitProofs(ctx context.Context, c *pgx.Conn, incarnation, recorded string) (jumpReason string, err error) {
	if jumpReason, err := s.proof.confirm(ctx, c, incarnation); jumpReason != "" || err != nil {
		return jumpReason, err
	}
	const query = `SELECT replace(life, $3, '') <> $2, (SELECT bool_and(confirms = $1) FROM witnesses) FROM store`
	deadline := time.Now().Add(s.o.confirmWait)
	for time.Now().Before(deadline) {
		var decided bool
		var confirmed *bool // nil: the table has no rows
		err := c.QueryRow(ctx, query, incarnation, recorded, jumpingSuffix).Scan(&decided, &confirmed)
		if err != nil {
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
		pause.Sleep(ctx, askEvery)
	}
	return "not all nodes have confirmed that the new primary has their commits", nil
}
