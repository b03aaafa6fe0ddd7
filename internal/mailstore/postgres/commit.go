package postgres

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// retries is how often a transaction is repeated after a deadlock, a serialisation failure, or
	// the loss of a connection on which nothing was committed.
	retries = 5
	// The pause before a retry is random, up to a limit that grows between these two.
	firstRetryDelay = 5 * time.Millisecond
	maxRetryDelay   = 80 * time.Millisecond
	// askEvery is the interval between queries for the outcome of a transaction.
	askEvery = 50 * time.Millisecond
)

// commitGroup runs requests in one transaction and stores the outcome in each of them.
func (s *Store) commitGroup(group []*request) {
	ctx, cancel := context.WithTimeout(s.ctx, s.o.Timeout)
	defer cancel()
	err := s.tryBatched(ctx, group)
	if noPart(err) && s.addFeedPartitions(ctx) == nil {
		err = s.try(ctx, group)
	}
	for n := range retries {
		if !transient(err) && !severed(err) {
			break
		}
		pause.Sleep(ctx, rand.N(backoff.Delay(firstRetryDelay, maxRetryDelay, n+1)))
		err = s.try(ctx, group)
	}
	if err == nil {
		return
	}
	if len(group) > 1 && causedByRequest(err) {
		// Run each request alone, so that the others succeed.
		for i := range group {
			s.commitGroup(group[i : i+1])
		}
		return
	}
	for _, r := range group {
		if r.err == nil {
			r.err = failure(r.op, err)
		}
	}
}

// causedByRequest reports whether the server has refused a transaction because one of its requests
// cannot be stored, and not because of the server's own state.
func causedByRequest(err error) bool {
	state := stateOf(err)
	if state == "" {
		return false // no answer of the server
	}
	switch mailbox.KindOf(failure("", err)) {
	case mailbox.Unknown:
		return false
	case mailbox.Unavailable:
		return state == stateFormat
	}
	return true
}

// try runs a group. If this node remembers the mailbox's row, try first relies on the remembered
// row. If that row is outdated, or if the group must read other rows, try locks and reads the row,
// and runs the group again. An error without a Kind means that nothing was committed.
func (s *Store) try(ctx context.Context, group []*request) error {
	if guess := s.guessFor(group); guess != nil {
		err := s.attempt(ctx, group, guess)
		if err != nil {
			s.known.forget(guess[0].ID)
		}
		if !errors.Is(err, errAlone) && stateOf(err) != stateStale {
			return err
		}
	}
	return s.attempt(ctx, group, nil)
}

// guessFor returns the rows of the requests' mailboxes as this node last knew them, or nil if they
// must be read.
func (s *Store) guessFor(group []*request) (list []*box) {
	for _, r := range group {
		if r.reads || r.alone() {
			return nil
		}
		if len(list) > 0 && list[0].ID == r.boxes[0] {
			continue
		}
		b := s.known.guess(r.boxes[0])
		if b == nil {
			return nil
		}
		sameAccount := func(other *box) bool { return other.acct == b.acct }
		if slices.ContainsFunc(list, sameAccount) { // see chargeGuessed
			return nil
		}
		list = append(list, b)
	}
	return list
}

// attempt runs a group once, in one transaction. guess is nil or the result of guessFor.
func (s *Store) attempt(ctx context.Context, group []*request, guess []*box) (err error) {
	select {
	case s.writeSlots <- struct{}{}:
		defer func() { <-s.writeSlots }()
	case <-ctx.Done():
		return unavailable(group[0].op, ctx.Err())
	}
	if err := s.awaitStandby(ctx); err != nil {
		return unavailable(group[0].op, err)
	}
	c, err := s.acquire(ctx)
	if err != nil {
		return unavailable(group[0].op, err)
	}
	defer c.Release()
	t := &tx{s: s, ctx: ctx, c: c.Conn(), now: time.Now(), line: s.line.Load()}
	t.batch = len(group) > 1 && group[0].boxes[0] != group[1].boxes[0]
	switch {
	case t.batch && s.jumping():
		return errAlone
	case guess != nil && !s.jumping():
		t.guess, t.boxes = true, guess
	default:
		t.begin(group)
	}
	err = t.runAll(group)
	allRefused := !slices.ContainsFunc(group, func(r *request) bool { return r.err == nil })
	if err != nil || allRefused {
		t.abort(err)
		return err
	}
	err = s.proof.commit(t)
	if unanswered(err) {
		s.standby.verify()
		c.Release() // resolve needs its place in the pool
		err = s.resolve(t, err)
	} else if err != nil {
		t.abort(err)
	}
	if err != nil {
		return err
	}
	for _, b := range t.boxes {
		s.known.put(b, true)
	}
	if row, ok := t.feedRow(); ok {
		s.trace.see(int64(t.line), row.XID, row.At)
	}
	return nil
}

// runAll runs the requests. It undoes the changes of a refused request, unless the request is
// alone: then nothing is committed.
func (t *tx) runAll(group []*request) error {
	for _, r := range group {
		r.err, r.events = nil, nil
		m := t.mark()
		err := r.run(t)
		if err == nil {
			r.events = t.events[m.events:len(t.events):len(t.events)]
			continue
		}
		if !has[*mailbox.Error](err) { // no refusal
			return err
		}
		r.err = err
		t.back(m)
	}
	return nil
}

// abort ends a transaction that has failed with err, or has nothing to commit.
func (t *tx) abort(err error) {
	rollback(t.ctx, t.c)
	if stateOf(err) == stateReadOnly { // another server may be the primary now
		t.c.Close(t.ctx)
	}
}

// rollback ends the transaction if it is still open.
func rollback(ctx context.Context, c *pgx.Conn) {
	if !c.IsClosed() && c.PgConn().TxStatus() != 'I' {
		_ = c.PgConn().Exec(ctx, `rollback`).Close() // if this fails, Release closes the connection
	}
}

// resolve finds the outcome of a transaction whose COMMIT was not answered. It returns nil if the
// transaction was committed. It returns cause if the transaction was not committed
// and may be repeated. Otherwise the error is of kind Unknown.
func (s *Store) resolve(t *tx, cause error) error {
	const op = "commit"
	if t.xid == "" && stateOf(cause) == stateShutdown {
		return cause // the server has ended the connection in place of its first answer
	}
	s.o.Log.Warn().Err(cause).Msg("connection lost during a commit")
	if t.xid == "" {
		// The node does not know the transaction's number, so it cannot ask for the outcome.
		// Perhaps the server has not even received the transaction yet.
		return unknown(op, cause)
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.o.ResolveTimeout)
	defer cancel()
	for {
		done, committed, err := s.outcome(ctx, t)
		switch {
		case errors.Is(err, errNewIncarnation):
			return unknown(op, errors.Join(cause, err))
		case err == nil && done && committed:
			return nil
		case err == nil && done:
			return cause
		case ctx.Err() != nil:
			return unknown(op, errors.Join(cause, err))
		}
		pause.Sleep(ctx, askEvery)
	}
}

// outcome asks the server for the outcome of a transaction. If done is false, the outcome is not
// known yet, and the caller may ask again.
func (s *Store) outcome(ctx context.Context, t *tx) (done, committed bool, err error) {
	var status *string
	var line int64
	inFeed := len(t.events) == 0
	readLine := stmt{SQL: `SELECT line FROM store`, Scan: records.Into(&line)}
	ask := []stmt{
		readLine,
		{SQL: `SELECT pg_xact_status($1::text::xid8)`, Args: []any{t.xid}, Scan: records.Into(&status)},
		// If a client stops waiting for COMMIT, the server stops waiting for the synchronous
		// standby, but still commits the transaction. This UPDATE is a later write, so it is
		// answered only when the standby has both transactions.
		{SQL: `UPDATE compatibility SET since = since`},
	}
	if len(t.events) > 0 {
		// After a crash, the server may give the number of a lost transaction to a later one. So
		// the transaction counts as committed only if the feed has its first event under this
		// number.
		ask = append(ask, stmt{
			SQL:  `SELECT true FROM feed WHERE xid = $1::text::xid8 AND event = $2`,
			Args: []any{t.xid, feedcodec.Encode(t.events[0])},
			Scan: records.Into(&inFeed),
		})
	}
	ask = append(ask, readLine) // again: another node may have begun a new Line meanwhile, and emptied the feed
	err = s.onConn(ctx, func(c *pgx.Conn) error { return send(ctx, c, ask) })
	switch {
	case line != 0 && uint64(line) != t.line:
		// The database was restored or has failed over. The same transaction numbers now belong to
		// other transactions, and the feed may be new.
		return true, false, errNewIncarnation
	case stateOf(err) == stateFuture: // lost in a crash
		return true, false, nil
	case err != nil:
		return false, false, err
	case status == nil:
		return false, false, fmt.Errorf("the server no longer knows transaction %s", t.xid)
	case *status == "committed":
		return true, inFeed, nil
	}
	return *status == "aborted", false, nil
}
