package postgres

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/internal/base/pause"
)

// standbyLate is how long a probe waits for the standby before new writes wait for the probe.
const standbyLate = 500 * time.Millisecond

// synchronousQuery reports whether commits of this connection wait for a standby.
const synchronousQuery = `SELECT current_setting('synchronous_standby_names') <> ''
	AND current_setting('synchronous_commit') <> 'local'`

var (
	errNoStandby     = errors.New("PostgreSQL waits for its synchronous standby")
	errWaitCancelled = errors.New("the wait for the synchronous standby was cancelled")
)

// A standbyGate keeps writes from beginning while the synchronous standby does not answer.
// PostgreSQL cannot undo a commit that waits for its standby, so each attempt of an MTA would store
// another copy of the mail.
//
// Each heartbeat is followed by a probe: a commit that changes nothing and needs no lock. While a
// probe is late, new writes wait for it. Once one has timed out, they are refused until one succeeds.
type standbyGate struct {
	synchronous atomic.Bool   // the last result of synchronousQuery
	missing     atomic.Bool   // a probe has timed out, and none has succeeded since
	due         chan struct{} // starts a probe

	mu       sync.Mutex
	late     chan struct{} // closed while writes are held
	released chan struct{} // closed when the held writes may continue; nil: none are held
}

func newStandbyGate() *standbyGate {
	return &standbyGate{due: make(chan struct{}, 1), late: make(chan struct{})}
}

// hold makes new writes wait until release.
func (g *standbyGate) hold() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.released == nil {
		g.released = make(chan struct{})
		close(g.late)
	}
}

func (g *standbyGate) release() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.released != nil {
		close(g.released)
		g.released = nil
		g.late = make(chan struct{})
	}
}

// whenLate returns a channel that is closed as soon as writes are held.
func (g *standbyGate) whenLate() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.late
}

// verify holds new writes until a probe has ended, if there is a synchronous standby.
func (g *standbyGate) verify() {
	if g.synchronous.Load() {
		g.hold()
		pause.Wake(g.due)
	}
}

// awaitStandby returns nil when a write may begin.
func (s *Store) awaitStandby(ctx context.Context) error {
	g := s.standby
	g.mu.Lock()
	released := g.released
	g.mu.Unlock()
	if released != nil && !g.missing.Load() {
		select {
		case <-released:
		case <-s.stopping:
			return errClosed
		case <-ctx.Done():
			return errors.Join(errNoStandby, ctx.Err())
		}
	}
	if g.missing.Load() {
		return errNoStandby
	}
	return nil
}

// MissingStandbys returns the name of the shard if writes are refused because its synchronous
// standby does not answer. It is for this module's own use.
func (s *Store) MissingStandbys() []string {
	if !s.standby.missing.Load() {
		return nil
	}
	return []string{s.o.Shard}
}

// watchStandby runs the probes until ctx ends.
func (s *Store) watchStandby(ctx context.Context) {
	g := s.standby
	for {
		select {
		case <-g.due:
		case <-ctx.Done():
			return
		}
		err := s.probeStandby(ctx)
		if ctx.Err() != nil {
			return
		}
		s.noteProbe(err)
		g.release()
		if g.missing.Load() {
			pause.Sleep(ctx, reconnectEvery)
			pause.Wake(g.due)
		}
	}
}

// noteProbe records the result of a probe. Other failures say nothing about the standby.
func (s *Store) noteProbe(err error) {
	switch {
	case errors.Is(err, errNoStandby):
		wasMissing := s.standby.missing.Swap(true)
		if !wasMissing {
			s.o.Log.Error().Msg("PostgreSQL waits for its synchronous standby: changes are refused, and mail is deferred")
		}
	case err == nil:
		wasMissing := s.standby.missing.Swap(false)
		if wasMissing {
			s.o.Log.Info().Msg("PostgreSQL no longer waits for its synchronous standby")
		}
	}
}

// probeStandby runs one probe. The error is errNoStandby if the server has answered all statements
// except COMMIT.
func (s *Store) probeStandby(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	pooled, err := s.acquireOnce(ctx)
	if err != nil {
		return err
	}
	defer pooled.Release()
	c := pooled.Conn()

	// Only a transaction that writes waits for the standby. No process has a negative ID.
	id := []any{-1 - s.proof.id}
	err = send(ctx, c, []stmt{
		{SQL: `begin`},
		{SQL: `INSERT INTO witnesses (id, beat) VALUES ($1, 0)`, Args: id},
		{SQL: `DELETE FROM witnesses WHERE id = $1`, Args: id},
	})
	if err != nil {
		rollback(ctx, c)
		return err
	}

	committed := make(chan error, 1)
	go func() { committed <- send(ctx, c, []stmt{{SQL: `commit`}}) }()
	select {
	case err = <-committed:
	case <-time.After(standbyLate):
		s.standby.hold()
		if s.o.Connections-cap(s.writeSlots) <= 1 { // readers need the last connection of the pool
			pooled.Hijack()
			defer c.Close(ctx)
		}
		err = <-committed
	}
	if err != nil && ctx.Err() != nil || errors.Is(err, errWaitCancelled) {
		return errNoStandby
	}
	return err
}

// waitCancelledKey marks a connection, in its CustomData, whose last commit the standby may lack.
const waitCancelledKey = "wait cancelled"

// noteCancelledWait handles the notices of a connection. After pg_cancel_backend, a commit that has
// waited for the standby succeeds with a warning. Its text depends on the language, and it has no
// SQLSTATE of its own.
func noteCancelledWait(c *pgconn.PgConn, n *pgconn.Notice) {
	if n.Routine == "SyncRepWaitForLSN" {
		c.CustomData()[waitCancelledKey] = true
	}
}
