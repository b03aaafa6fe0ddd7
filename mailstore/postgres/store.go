// Package postgres keeps mail in PostgreSQL, for any number of nodes. Metadata and small bodies are
// in the database. Large bodies are in a blob store that all nodes share.
//
// Each change locks the row of its mailbox, which puts all changes of a mailbox in order. If quota
// usage changes, the change then locks the row of the account. On one node, the requests for a
// mailbox wait in a queue, and all waiting requests are committed together. The node that last
// wrote to a mailbox knows the mailbox's row. So this node appends in one round trip, on the
// condition that the row has not changed. Under load, small requests for different mailboxes share
// a transaction.
//
// Acknowledged changes are as durable as PostgreSQL's configuration makes them. With fsync on,
// which is the default, they survive a crash of the server. To survive the loss of the server, a
// synchronous standby is needed.
package postgres

import (
	"context"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/internal/records"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/incoming"
)

const (
	// connectTimeout limits one attempt to connect, unless the URL has another value.
	connectTimeout = 5 * time.Second
	// closeTimeout limits each of the two waits for the server in Close.
	closeTimeout = time.Second
	// reconnectEvery is the pause between a request's attempts to connect during a switch-over.
	reconnectEvery = 200 * time.Millisecond
)

var errClosed = errors.New("the store is closed")

// A Store is a node's access to the database.
type Store struct {
	*shared
	mailstore.Defaults
	o                    Options
	pool                 *pgxpool.Pool
	schema               int64 // the newest schema that this program knows
	system               [16]byte
	settings             settings
	line                 atomic.Uint64 // Line of the store, as this node has last seen it
	jumped               atomic.Uint64 // a Line in which no mailbox has to jump any more
	incarnationForm      atomic.Int32  // index of the first of incarnationQueries that the server allows
	trace                trace
	primary              primary
	proof                commitProof
	recordingIncarnation sync.Mutex
	blobs                *blob.Meter
	tally                mailstore.Tally
	full                 fullDisks
	kept                 atomic.Pointer[mailbox.QuotaUsage] // the kept messages of all accounts; nil: not counted yet
	codec                *incoming.Codec
	receiver             *incoming.Receiver
	writeQueues          writeQueues
	known                known

	guessBatches, flagBatches batcher

	ctx  context.Context // for transactions; it ends after Close has waited for them
	end  context.CancelFunc
	stop context.CancelFunc // ends the tasks

	tasks sync.WaitGroup
	once  sync.Once
}

var _ mailstore.Store = (*Store)(nil)

// Open connects to the database and brings its schema up to date. Nodes that do so at the same time
// wait for each other.
func Open(ctx context.Context, o Options) (*Store, error) {
	const op = "open store"
	s := &Store{o: o.withDefaults(), stop: func() {}, guessBatches: newBatcher(), flagBatches: newBatcher()}
	s.shared = newShared(s)
	s.proof.id = rand.Int32()
	s.ctx, s.end = context.WithCancel(context.WithoutCancel(ctx))
	if err := s.open(ctx); err != nil {
		s.Close()
		return nil, failure(op, err)
	}
	running, stop := context.WithCancel(s.ctx)
	s.stop = stop
	if !s.o.NoMaintenance {
		s.tasks.Go(func() { s.maintain(running) })
	}
	for _, task := range []func(context.Context){s.keepTrace, s.watchHosts, s.keepBeating, s.keepJumping} {
		s.tasks.Go(func() { task(running) })
	}
	return s, nil
}

// CheckURL returns the faults of Options.URL, and of the files that it names. It does not connect to
// the database.
func CheckURL(url string) error {
	_, err := pgxpool.ParseConfig(url)
	return err // does not contain the password
}

func (s *Store) open(ctx context.Context) (err error) {
	if s.o.Blobs == nil {
		return errors.New("a blob store for large bodies is missing")
	}
	s.blobs = blob.NewMeter(s.o.Blobs)
	if s.codec, err = incoming.NewCodec(!s.o.Uncompress); err != nil {
		return err
	}
	s.receiver = incoming.NewReceiver(s.o.Inline, s.o.Message, s.blobs, s.codec)
	s.receiver.NewBlob, s.receiver.UseFrames = s.newBlob, s.usesFrames
	config, err := pgxpool.ParseConfig(s.o.URL)
	if err != nil {
		return err // this error does not contain the password
	}
	s.trace.load(s.o.TraceFile, s.o.Log)
	s.configure(config)
	if s.o.migrations == nil {
		if s.o.migrations, err = schemaFiles(); err != nil {
			return err
		}
	}
	s.findPrimary(ctx)
	s.primary.direct(config.ConnConfig)
	if err := s.checkPooler(ctx, config); err != nil {
		return err
	}
	if s.schema, err = migrate(ctx, config.ConnConfig, s.o.migrations, s.o.NoUpgrade, s.o.Log); err != nil {
		return wireError(err)
	}
	if s.pool, err = pgxpool.NewWithConfig(ctx, config); err != nil {
		return err
	}
	if err := s.identify(ctx); err != nil {
		return err
	}
	_ = s.heartbeat(ctx) // it fails in a read-only database, which can still be opened
	if err := s.partFeed(ctx); err != nil {
		return err
	}
	return s.shareBlobs(ctx)
}

// identify reads the ID of the store, or assigns one.
func (s *Store) identify(ctx context.Context) error {
	const (
		assign = `INSERT INTO store (one, system, line, life)
			SELECT 1, $1, $2, $3 WHERE NOT EXISTS (SELECT FROM store)
			ON CONFLICT DO NOTHING`
		read = `SELECT system, line, shard, directory, current_setting('fsync') FROM store`
	)
	id := mailbox.NewID()
	var system []byte
	var number int64
	var fsync string
	var is membership
	if err := s.onConn(ctx, func(c *pgx.Conn) error {
		incarnation, err := s.incarnationOf(ctx, c)
		if err != nil {
			return err
		}
		if err := send(ctx, c, []stmt{
			{SQL: assign, Args: []any{id[:], newLine(), incarnation}},
			{SQL: read, Scan: records.Into(&system, &number, &is.shard, &is.directory, &fsync)},
		}); err != nil {
			return err
		}
		_, err = s.admit(ctx, c) // a new database has a rank only now
		return err
	}); err != nil {
		return err
	}
	copy(s.system[:], system)
	s.follow(hex.EncodeToString(system), number)
	if fsync != "on" {
		s.o.Log.Warn().Msg("PostgreSQL runs with fsync off: a crash may lose acknowledged mail")
	}
	return s.belong(ctx, is)
}

// newLine returns a random, positive number for a Line.
func newLine() int64 { return rand.Int64() | 1 }

// acquire returns a connection to the primary. During a switch-over it waits for the new one, so
// that clients get no error.
func (s *Store) acquire(ctx context.Context) (*pgxpool.Conn, error) {
	for {
		c, err := s.acquireOnce(ctx)
		if err == nil || ctx.Err() != nil || Refused(err) || !s.expectsPrimary() || s.writeQueues.closed() {
			return c, err
		}
		if pause.Sleep(ctx, reconnectEvery) != nil {
			return nil, err
		}
	}
}

// acquireOnce returns a connection that the server has not closed. Usually this needs no round
// trip.
func (s *Store) acquireOnce(ctx context.Context) (*pgxpool.Conn, error) {
	for {
		set := s.primary.currentSockets()
		c, err := s.pool.Acquire(ctx)
		if err != nil && set.ctx.Err() != nil && ctx.Err() == nil {
			continue // there is a new primary
		}
		if err != nil {
			return nil, wireError(err)
		}
		// Unread data usually mean that the server has closed the connection. A ping confirms this.
		if socketOf(c.Conn().PgConn()).intact() || c.Ping(ctx) == nil {
			return c, nil
		}
		c.Conn().Close(ctx)
		c.Release()
	}
}

// onConn runs f on one connection.
func (s *Store) onConn(ctx context.Context, f func(*pgx.Conn) error) error {
	c, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	// Release closes a connection that is broken or in a transaction.
	defer c.Release()
	err = f(c.Conn())
	if stateOf(err) == stateReadOnly { // another server may be the primary now
		c.Conn().Close(ctx)
	}
	return err
}

// Ready implements mailstore.Store. It asks the database whether it accepts writes.
func (s *Store) Ready(ctx context.Context) error {
	const op = "ready"
	if s.writeQueues.closed() {
		return unavailable(op, errClosed)
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	var readOnly string
	err := s.onConn(ctx, func(c *pgx.Conn) error {
		const query = `SELECT current_setting('transaction_read_only')`
		return send(ctx, c, []stmt{{SQL: query, Scan: records.Into(&readOnly)}})
	})
	switch {
	case err != nil:
		return unavailable(op, err)
	case readOnly != "off":
		return unavailable(op, errors.New("the database is read-only"))
	}
	return nil
}

// Stats implements mailstore.Meter.
func (s *Store) Stats() mailstore.Stats {
	out := s.tally.Stats()
	p := s.pool.Stat()
	out.Waiting = s.writeQueues.waiting()
	out.Pool = mailstore.Pool{
		Open:   int(p.TotalConns()),
		Used:   int(p.AcquiredConns()),
		Max:    int(p.MaxConns()),
		Opened: uint64(p.NewConnsCount()),
		Waits:  uint64(p.EmptyAcquireCount()),
		Waited: p.EmptyAcquireWaitTime(),
	}
	if kept := s.kept.Load(); kept != nil {
		out.Kept = *kept
	}
	return out
}

// Blobs returns statistics of the blob store.
func (s *Store) Blobs() blob.Stats { return s.blobs.Stats() }

// Close implements mailstore.Store. It may be called twice.
func (s *Store) Close() (err error) {
	s.once.Do(func() {
		s.stop()
		s.writeQueues.close()
		s.tasks.Wait()
		err = s.trace.save(s.o.TraceFile)
		if s.codec != nil {
			defer s.codec.Close()
		}
		if s.pool != nil {
			s.leave()
			frozen := time.AfterFunc(closeTimeout, func() { s.primary.currentSockets().closeAll() })
			defer frozen.Stop()
			defer s.pool.Close()
		}
		s.end()
	})
	return err
}
