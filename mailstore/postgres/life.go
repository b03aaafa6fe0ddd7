package postgres

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/records"
)

// reviveTimeout limits the wait for a node of an earlier version, which makes all mailboxes jump in
// one transaction.
const reviveTimeout = 10 * time.Minute

// lifeQuery returns a text that identifies the life of a database: the time until the next restore
// or fail-over. A new life begins on a server that was initialised separately (another system
// identifier), after a fail-over or a point-in-time recovery (another timeline), and after a dump
// was restored (another OID of the table store). A restored copy of all files has the same life,
// but the type trace detects it.
const lifeQuery = `SELECT to_hex((SELECT system_identifier FROM pg_control_system())) || '-' ||
	ltrim(lower(substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)), '0') || '-' || ` + tableQuery

const tableQuery = `to_hex('store'::regclass::oid::bigint)`

// lifeQueries are lifeQuery, and shorter forms for managed services that refuse some functions.
// Aurora has no timeline, but its fail-over loses nothing.
var lifeQueries = []string{
	lifeQuery,
	`SELECT to_hex((SELECT system_identifier FROM pg_control_system())) || '--' || ` + tableQuery,
	`SELECT '--' || ` + tableQuery,
}

// lifeOf returns the text that identifies the life of the database, by the first of lifeQueries
// that the server allows.
func (s *Store) lifeOf(ctx context.Context, c *pgx.Conn) (life string, err error) {
	for {
		form := s.lifeForm.Load()
		err := c.QueryRow(ctx, lifeQueries[form]).Scan(&life)
		if !forbidden(err) || int(form) == len(lifeQueries)-1 {
			return life, err
		}
		if s.lifeForm.CompareAndSwap(form, form+1) {
			s.o.Log.Info().Err(err).Msg("PostgreSQL forbids a function that identifies the database, so this node may not notice that a backup of the database was restored")
		}
	}
}

// sameLife compares two results of lifeQueries. It reports whether they are equal in all parts that
// both of them have. A part can be missing, because nodes may have different rights, and a managed
// service may begin to allow a function.
func sameLife(a, b string) bool {
	x, y := strings.Split(a, "-"), strings.Split(b, "-")
	return slices.EqualFunc(x, y, func(x, y string) bool { return x == y || x == "" || y == "" }) && len(x) > 1
}

var (
	errStandby   = errors.New("the database is a standby")
	errOtherLife = errors.New("the database was restored or has failed over meanwhile")
)

// greet checks and configures each new connection. It refuses a standby, whose data may be
// outdated, a deposed primary, and a database whose schema needs a later program. The first
// connection after a restore or fail-over begins the new life.
func (s *Store) greet(ctx context.Context, c *pgx.Conn) error {
	if err := firstStatement(ctx, c, s.settings.apply); err != nil {
		return err
	}
	var have, since int64
	if err := send(ctx, c, []stmt{
		{SQL: `SELECT pg_advisory_lock_shared($1, 0)`, Args: []any{framesLock}},
		// Without synchronous_commit, PostgreSQL acknowledges transactions that a crash may lose.
		{SQL: `SELECT pg_advisory_lock_shared($1, $2), set_config('synchronous_commit', CASE current_setting('synchronous_commit')
			WHEN 'off' THEN 'on' ELSE current_setting('synchronous_commit') END, false)`, Args: []any{guarantorLock, s.guarantor.id}},
		{SQL: schemaQuery, Scan: records.Into(&have, &since)},
	}, false); err != nil {
		return err
	}
	life, err := s.admit(ctx, c)
	if err != nil {
		return err
	}
	if err := fits(s.schema, have, since); err != nil {
		return err
	}
	is, err := s.continuity(ctx, c, life)
	switch {
	case errors.Is(err, pgx.ErrNoRows): // a new database: identify is about to write this row
	case err != nil:
		return err
	case is.same():
		s.continueFrom(is)
	default:
		if err := s.revive(ctx, c, life); err != nil {
			return err
		}
		if _, err := s.admit(ctx, c); err != nil { // the server is adopted now, unless another one was first
			return err
		}
	}
	socketOf(c.PgConn()).greeted.Store(true)
	return s.guarantor.join(ctx, c)
}

// follow records the ID of the store and its Line.
func (s *Store) follow(system string, line int64) {
	s.line.Store(uint64(line))
	s.trace.follow(system, line)
}

// continueFrom records the columns of lineColumns.
func (s *Store) continueFrom(is continuity) {
	if !is.jumping {
		s.jumped.Store(uint64(is.line))
	}
	s.follow(is.system, is.line)
	s.trace.seeJumps(is.steps)
}

// A continuity tells whether this is the same database as before, and whether it continues from the
// same state.
type continuity struct {
	system  string
	line    int64
	steps   int64 // of all jumps
	jumping bool  // some mailboxes have not jumped yet

	recorded string // store.life without jumpingSuffix
	changed  bool   // lifeQuery shows a restore or fail-over
	promoted bool   // only the timeline has changed
	behind   bool   // the database lacks a commit that this node knows of
	record   bool   // the result of lifeQuery must be recorded: the recorded one is missing, differs, or has fewer parts
}

// lineColumns are the first four fields of a continuity, for the only row of the table store.
const lineColumns = `encode(system, 'hex'), line, (SELECT coalesce(max(steps), 0) FROM jumps), EXISTS (SELECT FROM jumps j WHERE j.line = store.line AND NOT done)`

func (c continuity) same() bool { return !c.record && !c.behind }

func (s *Store) continuity(ctx context.Context, c *pgx.Conn, life string) (is continuity, err error) {
	t := s.trace.latest()
	var recorded *string
	err = c.QueryRow(ctx, `SELECT `+lineColumns+`, life, `+behindQuery+` FROM store`, t.System, t.Line, t.xid(), t.At).
		Scan(&is.system, &is.line, &is.steps, &is.jumping, &recorded, &is.behind)
	if recorded != nil {
		is.recorded = strings.TrimSuffix(*recorded, jumpingSuffix)
		is.changed = !sameLife(is.recorded, life)
	}
	database, timeline := splitLife(life)
	oldDatabase, oldTimeline := splitLife(is.recorded)
	is.promoted = is.changed && database == oldDatabase && timeline > oldTimeline
	is.record = is.changed || len(life) > len(is.recorded)
	return is, err
}

// revive records the life of the database (see lifeQuery). After a restore or fail-over it begins a
// jump, unless the guarantors prove that nothing was lost.
func (s *Store) revive(ctx context.Context, c *pgx.Conn, life string) error {
	s.reviving.Lock() // so that the next connection sees the updated trace
	defer s.reviving.Unlock()
	is, err := s.continuity(ctx, c, life)
	if err != nil {
		return err
	}
	reason := "the database is a restored copy"
	if is.promoted && !is.behind {
		if reason, err = s.awaitGuarantors(ctx, c, life, is.recorded); err != nil {
			return err
		}
	}
	timeout := strconv.FormatInt(reviveTimeout.Milliseconds(), 10)
	if err := send(ctx, c, []stmt{
		{SQL: `begin`},
		{SQL: `SET LOCAL statement_timeout = ` + timeout},
		{SQL: `SET LOCAL lock_timeout = ` + timeout},
		{SQL: `SELECT FROM store FOR UPDATE`},
	}, false); err != nil {
		return err
	}
	// Another node may have done all this while this one waited.
	if is, err = s.continuity(ctx, c, life); err != nil {
		return err
	}
	if is.behind {
		reason = "the database lacks a commit that this node has seen"
	}
	jump := is.behind || is.changed && (!is.promoted || reason != "")
	switch {
	case jump:
		err = s.beginJump(ctx, c, life, is.line)
	case is.record && is.jumping:
		_, err = c.Exec(ctx, `UPDATE store SET life = $1`, life+jumpingSuffix)
	case is.record:
		_, err = c.Exec(ctx, `UPDATE store SET life = $1`, life)
	}
	if err != nil {
		return err
	}
	if err := send(ctx, c, []stmt{
		{SQL: `SELECT ` + lineColumns + ` FROM store`, Scan: records.Into(&is.system, &is.line, &is.steps, &is.jumping)},
		{SQL: `commit`},
	}, false); err != nil {
		return err
	}
	s.continueFrom(is)
	if jump {
		s.o.Log.Error().Str("reason", reason).Msg("the database was restored from a backup or has failed over: UIDs and ModSeqs of all mailboxes jump ahead")
	} else if is.promoted {
		s.o.Log.Info().Msg("the database has switched over, and all nodes confirm that nothing was lost")
	}
	return nil
}
