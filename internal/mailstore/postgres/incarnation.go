package postgres

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore/records"
)

// recordIncarnationTimeout limits the wait for a node of an earlier version, which makes all
// mailboxes jump in one transaction.
const recordIncarnationTimeout = 10 * time.Minute

// incarnationQuery returns a text that identifies the incarnation of a database: the time until the
// next restore or fail-over. A new incarnation begins on a server that was initialised separately
// (another system identifier), after a fail-over or a point-in-time recovery (another timeline),
// and after a dump was restored (another OID of the table store). A restored copy of all files has
// the same incarnation, but the type trace detects it. The column store.life records the text.
const incarnationQuery = `SELECT to_hex((SELECT system_identifier FROM pg_control_system())) || '-' ||
	ltrim(lower(substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)), '0') || '-' || ` + tableQuery

const tableQuery = `to_hex('store'::regclass::oid::bigint)`

// incarnationQueries are incarnationQuery, and shorter forms for managed services that refuse some
// functions. Aurora has no timeline, but its fail-over loses nothing.
var incarnationQueries = []string{
	incarnationQuery,
	`SELECT to_hex((SELECT system_identifier FROM pg_control_system())) || '--' || ` + tableQuery,
	`SELECT '--' || ` + tableQuery,
}

// incarnationOf returns the text that identifies the incarnation of the database, by the first of
// incarnationQueries that the server allows.
func (s *Store) incarnationOf(ctx context.Context, c *pgx.Conn) (incarnation string, err error) {
	for {
		form := s.incarnationForm.Load()
		err := c.QueryRow(ctx, incarnationQueries[form]).Scan(&incarnation)
		if !forbidden(err) || int(form) == len(incarnationQueries)-1 {
			return incarnation, err
		}
		if s.incarnationForm.CompareAndSwap(form, form+1) {
			s.o.Log.Info().Err(err).
				Msg("PostgreSQL forbids a function that identifies the database, so this node may not notice that a backup of the database was restored")
		}
	}
}

// sameIncarnation compares two results of incarnationQueries. It reports whether they are equal in
// all parts that both of them have. A part can be missing, because nodes may have different rights,
// and a managed service may begin to allow a function.
func sameIncarnation(a, b string) bool {
	partsA, partsB := strings.Split(a, "-"), strings.Split(b, "-")
	if len(partsA) == 1 {
		return false // not a result of a query, but an operator's text such as "restored"
	}
	return slices.EqualFunc(partsA, partsB, func(x, y string) bool { return x == y || x == "" || y == "" })
}

var (
	errStandby        = errors.New("the database is a standby")
	errNewIncarnation = errors.New("the database was restored or has failed over meanwhile")
)

// greet checks and configures each new connection. It refuses a standby, whose data may be
// outdated, a deposed primary, and a database whose schema needs a later program. The first
// connection after a restore or fail-over begins the new incarnation.
func (s *Store) greet(ctx context.Context, c *pgx.Conn) error {
	// The lock comes before application_name: nodes of 0.19.0 take a connection with the name alone for
	// one of a release before 0.5.0, and then make UIDs jump at a switch-over.
	if err := firstStatement(ctx, c, s.proof.lock); err != nil {
		return err
	}
	if err := s.settings.apply(ctx, c); err != nil {
		return err
	}
	// Without synchronous_commit, PostgreSQL acknowledges transactions that a crash may lose.
	const syncCommits = `SELECT set_config('synchronous_commit',
		CASE current_setting('synchronous_commit') WHEN 'off' THEN 'on' ELSE current_setting('synchronous_commit') END,
		false)`
	var have, since int64
	var schema string
	if err := send(ctx, c, []stmt{
		{SQL: storeSchema, Scan: records.Into(&schema)},
		{SQL: `SELECT pg_advisory_lock_shared($1, 0)`, Args: []any{framesLock}},
		{SQL: syncCommits},
		{SQL: schemaQuery, Scan: records.Into(&have, &since)},
	}); err != nil {
		return err
	}
	s.primary.login.schema.CompareAndSwap(nil, &schema)
	incarnation, err := s.admit(ctx, c)
	if err != nil {
		return err
	}
	if err := fits(s.schema, have, since); err != nil {
		return err
	}
	state, err := s.continuity(ctx, c, incarnation)
	switch {
	case errors.Is(err, pgx.ErrNoRows): // a new database: identify is about to write this row
	case err != nil:
		return err
	case state.same():
		s.continueFrom(state)
	default:
		if err := s.recordIncarnation(ctx, c, incarnation); err != nil {
			return err
		}
		if _, err := s.admit(ctx, c); err != nil { // the server is adopted now, unless another one was first
			return err
		}
	}
	socketOf(c.PgConn()).greeted.Store(true)
	return s.proof.join(ctx, c)
}

// follow records the ID of the store and its Line.
func (s *Store) follow(system string, line int64) {
	s.line.Store(uint64(line))
	s.trace.follow(system, line)
}

// continueFrom records the columns of lineColumns.
func (s *Store) continueFrom(state continuity) {
	if !state.jumping {
		s.jumped.Store(uint64(state.line))
	}
	s.follow(state.system, state.line)
	s.trace.seeJumps(state.steps)
}

// A continuity tells whether this is the same database as before, and whether it continues from the
// same state.
type continuity struct {
	system  string
	line    int64
	steps   int64 // of all jumps
	jumping bool  // some mailboxes have not jumped yet

	recorded string // store.life without jumpingSuffix
	changed  bool   // incarnationQuery shows a restore or fail-over
	promoted bool   // only the timeline has changed
	behind   bool   // the database lacks a commit that this node knows of
	record   bool   // store.life must be written: it is missing, differs, or has fewer parts
}

// lineColumns are the first four fields of a continuity, for the only row of the table store.
const lineColumns = `encode(system, 'hex'), line,
	(SELECT coalesce(max(steps), 0) FROM jumps),
	EXISTS (SELECT FROM jumps j WHERE j.line = store.line AND NOT done)`

// readLine returns a statement that reads lineColumns into c.
func (c *continuity) readLine() stmt {
	return stmt{
		SQL:  `SELECT ` + lineColumns + ` FROM store`,
		Scan: records.Into(&c.system, &c.line, &c.steps, &c.jumping),
	}
}

// same reports whether the database continues as the table store and this node expect.
func (c continuity) same() bool { return !c.record && !c.behind }

// continuity compares the database with the last state that this node has seen.
func (s *Store) continuity(ctx context.Context, c *pgx.Conn, incarnation string) (state continuity, err error) {
	t := s.trace.latest()
	var recorded *string
	const query = `SELECT ` + lineColumns + `, life, ` + behindQuery + ` FROM store`
	row := c.QueryRow(ctx, query, t.System, t.Line, t.xid(), t.At)
	err = row.Scan(&state.system, &state.line, &state.steps, &state.jumping, &recorded, &state.behind)
	if recorded != nil {
		state.recorded = strings.TrimSuffix(*recorded, jumpingSuffix)
		state.changed = !sameIncarnation(state.recorded, incarnation)
	}
	database, timeline := splitIncarnation(incarnation)
	oldDatabase, oldTimeline := splitIncarnation(state.recorded)
	state.promoted = state.changed && database == oldDatabase && timeline > oldTimeline
	state.record = state.changed || len(incarnation) > len(state.recorded)
	return state, err
}

// recordIncarnation records the incarnation of the database (see incarnationQuery). After a restore
// or fail-over it begins a jump, unless all processes prove that nothing was lost (see
// commitProof).
func (s *Store) recordIncarnation(ctx context.Context, c *pgx.Conn, incarnation string) error {
	s.recordingIncarnation.Lock() // so that the next connection sees the updated trace
	defer s.recordingIncarnation.Unlock()
	state, err := s.continuity(ctx, c, incarnation)
	if err != nil {
		return err
	}
	reason := "the database is a restored copy"
	if state.promoted && !state.behind {
		reason, err = s.awaitProofs(ctx, c, incarnation, state.recorded)
		if err != nil {
			return err
		}
	}
	if state.behind && !state.changed && s.trace.latest().System == "" {
		if err := s.awaitOtherNodes(ctx, c); err != nil {
			return err
		}
	}
	timeout := strconv.FormatInt(recordIncarnationTimeout.Milliseconds(), 10)
	if err := send(ctx, c, []stmt{
		{SQL: `begin`},
		{SQL: localCommit}, // a new primary may have no standby yet
		{SQL: `SET LOCAL statement_timeout = ` + timeout},
		{SQL: `SET LOCAL lock_timeout = ` + timeout},
		{SQL: `SELECT FROM store FOR UPDATE`},
	}); err != nil {
		return err
	}
	// Another node may have done all this while this one waited.
	state, err = s.continuity(ctx, c, incarnation)
	if err != nil {
		return err
	}
	switch {
	case state.behind && s.trace.latest().System != "":
		reason = "the database lacks a commit that this node has seen"
	case state.behind && !state.changed:
		reason = "PostgreSQL has restarted while no node ran, and this node has no earlier state that rules out a restore"
	}
	lossless := state.promoted && reason == ""
	jump := state.behind || state.changed && !lossless
	switch {
	case jump:
		err = s.beginJump(ctx, c, incarnation, state.line)
	case state.record && state.jumping:
		_, err = c.Exec(ctx, `UPDATE store SET life = $1`, incarnation+jumpingSuffix)
	case state.record:
		_, err = c.Exec(ctx, `UPDATE store SET life = $1`, incarnation)
	}
	if err != nil {
		return err
	}
	if err := send(ctx, c, []stmt{
		state.readLine(),
		{SQL: `commit`},
	}); err != nil {
		return err
	}
	s.continueFrom(state)
	if jump {
		s.o.Log.Error().Str("reason", reason).
			Msg("the database was restored from a backup or has failed over: UIDs and ModSeqs of all mailboxes jump ahead")
	} else if state.promoted {
		s.o.Log.Info().Msg("the database has switched over, and all nodes confirm that nothing was lost")
	}
	return nil
}

// awaitOtherNodes gives the nodes that ran before the server's start a moment to connect again. Their
// traces tell a restart from a restore, and so spare a node without a trace the jump.
func (s *Store) awaitOtherNodes(ctx context.Context, c *pgx.Conn) error {
	const query = `SELECT EXISTS (SELECT FROM witnesses) AND ` + unprovenQuery
	deadline := time.Now().Add(s.o.confirmWait)
	for time.Now().Before(deadline) {
		var expected bool
		err := c.QueryRow(ctx, query).Scan(&expected)
		if err != nil || !expected {
			return err
		}
		pause.Sleep(ctx, askEvery)
	}
	return nil
}
