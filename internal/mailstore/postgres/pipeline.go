package postgres

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
)

// A stmt is a statement for the server. Without Scan, its rows are ignored. Each connection prepares
// a statement once and finds it again by its text. So values belong in Args, not in the text: there
// must be few different texts.
type stmt = records.Statement

// send sends statements together, in one round trip, and reads their results. After the first error
// the server skips the rest. Without BEGIN in the list, all statements are one transaction,
// committed if there is no error.
//
// An error of the connection is a *connError, and closes the connection.
func send(ctx context.Context, c *pgx.Conn, list []stmt) error {
	return sendPipeline(ctx, c, list, false)
}

// sendPipeline is send. With answerEarly, the server answers the first statement with a Scan before
// it has received all others.
func sendPipeline(ctx context.Context, c *pgx.Conn, list []stmt, answerEarly bool) error {
	type bound struct {
		*pgconn.StatementDescription
		pgx.ExtendedQueryBuilder
	}
	ready := make([]bound, len(list))
	for i, st := range list {
		d, err := c.Prepare(ctx, st.SQL, st.SQL)
		if err != nil {
			return unsent{wireError(err)}
		}
		ready[i].StatementDescription = d
		if err := ready[i].Build(c.TypeMap(), d, st.Args); err != nil {
			return fmt.Errorf("%.60q: %w", st.SQL, err)
		}
	}
	p := c.PgConn().StartPipeline(ctx)
	for i, b := range ready {
		p.SendQueryStatement(b.StatementDescription, b.ParamValues, b.ParamFormats, b.ResultFormats)
		if answerEarly && list[i].Scan != nil {
			p.SendFlushRequest()
			answerEarly = false
		}
	}
	if err := p.Sync(); err != nil {
		return wireError(err)
	}
	first := receive(p, c, list)
	// After an error, Close tells whether the connection still works.
	if err := wireError(p.Close()); err != nil && (first == nil || severed(err) && !severed(first)) {
		first = err
	}
	if c.PgConn().CustomData()[waitCancelledKey] != nil { // as good as no answer
		c.Close(ctx)
		return &connError{errWaitCancelled}
	}
	return first
}

// unsent wraps an error that occurred before the statements were sent.
type unsent struct{ error }

func (u unsent) Unwrap() error { return u.error }

// receive reads the results up to the first error.
func receive(p *pgconn.Pipeline, c *pgx.Conn, list []stmt) error {
	for _, st := range list {
		res, err := p.GetResults()
		if err != nil {
			return wireError(err)
		}
		reader, ok := res.(*pgconn.ResultReader)
		if !ok {
			return &connError{fmt.Errorf("a statement was answered with %T", res)}
		}
		rows := pgx.RowsFromResultReader(c.TypeMap(), reader)
		for rows.Next() {
			if st.Scan == nil {
				continue
			}
			if err := st.Scan(rows); err != nil {
				rows.Close()
				return err
			}
		}
		if err := rows.Err(); err != nil {
			return wireError(err)
		}
	}
	// This result ends an implicit transaction. If the commit failed, it has the error.
	res, err := p.GetResults()
	if err != nil {
		return wireError(err)
	}
	if _, ok := res.(*pgconn.PipelineSync); !ok {
		return &connError{fmt.Errorf("the end of the pipeline was answered with %T", res)}
	}
	return nil
}

// wireError marks errors that are not the server's answers as failures of the connection.
func wireError(err error) error {
	if err == nil || has[*pgconn.PgError](err) || has[*connError](err) {
		return err
	}
	return &connError{err}
}

// bounded adds the timeout Options.Timeout to ctx, unless ctx already has a deadline. So no caller
// waits for ever if the database does not answer.
func (s *Store) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, s.o.Timeout)
}

// read runs read-only statements in one round trip. Each statement sees all commits from before it
// began.
func (s *Store) read(ctx context.Context, op string, list []stmt) error {
	return s.readJumped(ctx, op, nil, list)
}

// rows is like read for one statement. It passes each row to scan.
func (s *Store) rows(ctx context.Context, op, sql string, scan func(records.Row) error, args ...any) error {
	return s.read(ctx, op, []stmt{{SQL: sql, Args: args, Scan: scan}})
}

// readJumped is like read, for statements that show the UIDNEXT or ModSeqs of mailboxes. These
// mailboxes jump first, if they have to (see jumpFirst).
func (s *Store) readJumped(ctx context.Context, op string, jump *stmt, list []stmt) (err error) {
	defer func() { s.tally.Read(mailstore.Blame(ctx, err)) }()
	if err := ctx.Err(); err != nil {
		return unavailable(op, err)
	}
	if s.writeQueues.closed() {
		return unavailable(op, errClosed)
	}
	ctx, cancel := s.bounded(ctx)
	defer cancel()
	seen := false
	once := make([]stmt, len(list))
	for i, st := range list {
		once[i] = st
		if st.Scan != nil {
			once[i].Scan = func(r records.Row) error {
				seen = true
				return st.Scan(r)
			}
		}
	}
	run := func(c *pgx.Conn) error {
		if err := s.jumpFirst(ctx, c, jump); err != nil {
			return err
		}
		err := send(ctx, c, once)
		if err != nil {
			rollback(ctx, c)
		}
		return err
	}
	err = s.onConn(ctx, run)
	// The server of this connection may have gone, and another one may have taken its place. A
	// server that shuts down ends its connections one after the other.
	for n := 0; n < retries && severed(err) && !seen && ctx.Err() == nil; n++ {
		if n > 0 && stateOf(err) != stateShutdown {
			break
		}
		err = s.onConn(ctx, run)
	}
	return failure(op, err)
}

// readAll runs read-only statements in one snapshot and one round trip.
func (s *Store) readAll(ctx context.Context, op string, list []stmt) error {
	return s.read(ctx, op, inSnapshot(list))
}

// inSnapshot puts read-only statements into a transaction with one snapshot.
func inSnapshot(list []stmt) []stmt {
	begin := stmt{SQL: `begin isolation level repeatable read read only`}
	return slices.Concat([]stmt{begin}, list, []stmt{{SQL: `commit`}})
}
