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
//
// A restore or a fail-over begins a new incarnation of the database (incarnation.go). If it may have
// lost changes, all UIDs and ModSeqs jump ahead, so that none is used twice (jump.go). The Line
// identifies the period between two jumps. docs/reference/glossary.md has the other terms.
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

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/pgdsn"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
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
	*shared // the methods that all SQL stores have in common
	mailstore.Defaults
	o      Options
	schema int64    // the newest schema that this program knows
	system [16]byte // ID of the store, from the column store.system

	// Connections.
	pool     *pgxpool.Pool
	settings settings // of each connection
	primary  primary  // the server to which they go

	// Restores and fail-overs.
	line                 atomic.Uint64 // Line of the store, as this node has last seen it
	jumped               atomic.Uint64 // a Line in which no mailbox has to jump any more
	incarnationForm      atomic.Int32  // index of the first of incarnationQueries that the server allows
	recordingIncarnation sync.Mutex    // held by recordIncarnation
	trace                trace         // the last state seen, which shows if the database has gone back
	proof                commitProof   // shows if a promoted standby has all commits

	// Bodies of messages.
	blobs    *blob.Meter
	cleaner  *cleanup.Cleaner
	codec    *incoming.Codec
	receiver *incoming.Receiver

	// Writing.
	writeQueues               writeQueues
	writeSlots                chan struct{} // has an element for each write that uses a connection
	standby                   *standbyGate
	known                     known   // rows of mailboxes, with which a write saves a round trip
	guessBatches, flagBatches batcher // join small writes to different mailboxes; see batch.go

	// For statistics and health checks.
	tally mailstore.Tally
	full  fullDisks
	names nameCensus
	kept  atomic.Pointer[mailbox.QuotaUsage] // the kept messages of all accounts; nil: not counted yet

	// Close stops the tasks first, and ends ctx only after the last transaction.
	tasks     sync.WaitGroup
	stop      context.CancelFunc // ends the tasks
	stopping  <-chan struct{}    // closed by stop
	ctx       context.Context    // for transactions
	end       context.CancelFunc // ends ctx
	closeOnce sync.Once
}

var _ mailstore.Store = (*Store)(nil)

// Open connects to the database and brings its schema up to date. Nodes that do so at the same time
// wait for each other.
func Open(ctx context.Context, o Options) (*Store, error) {
	const op = "open store"
	s := &Store{o: o.withDefaults(), guessBatches: newBatcher(), flagBatches: newBatcher()}
	s.shared = newShared(s)
	s.writeSlots = make(chan struct{}, maxWriters(s.o.Connections))
	s.standby = newStandbyGate()
	s.proof.id = rand.Int32()
	s.ctx, s.end = context.WithCancel(context.WithoutCancel(ctx))
	running, stop := context.WithCancel(s.ctx)
	s.stop = stop
	s.stopping = running.Done()
	if err := s.open(ctx); err != nil {
		s.Close()
		return nil, failure(op, err)
	}

	s.standby.verify()
	s.tasks.Go(func() { s.watchStandby(running) })
	if !s.o.NoMaintenance {
		s.tasks.Go(func() { s.maintain(running) })
	}
	s.tasks.Go(func() { s.keepTrace(running) })
	s.tasks.Go(func() { s.watchHosts(running) })
	s.tasks.Go(func() { s.keepBeating(running) })
	s.tasks.Go(func() { s.keepJumping(running) })
	return s, nil
}

// maxWriters returns the number of connections that writes may use. They can wait long, for locks or
// for a standby, so a quarter is kept for reading.
func maxWriters(connections int) int {
	reserved := max(1, connections/4)
	return max(1, connections-reserved)
}

// CheckURL returns the faults of Options.URL, and of the files that it names. It does not connect to
// the database.
func CheckURL(url string) error {
	_, err := pgdsn.Parse(url)
	return err
}

// open does the steps of Open that can fail. After an error, the caller must call Close.
func (s *Store) open(ctx context.Context) error {
	if err := s.prepareBodies(); err != nil {
		return err
	}
	if err := s.openPool(ctx); err != nil {
		return err
	}
	if err := s.identify(ctx); err != nil {
		return err
	}
	_ = s.heartbeat(ctx) // it fails in a read-only database, which can still be opened
	if err := s.addFeedPartitions(ctx); err != nil {
		return err
	}
	if err := s.shareBlobs(ctx); err != nil { // fails unless all nodes have the same blob store
		return err
	}
	return s.checkBlobsCurrent(ctx)
}

// prepareBodies creates the parts that receive, compress and store the bodies of messages.
func (s *Store) prepareBodies() (err error) {
	if s.o.Blobs == nil {
		return errors.New("a blob store for large bodies is missing")
	}
	s.blobs = blob.NewMeter(guardedBlobs{s.o.Blobs, s})
	s.cleaner = cleanup.New(s.blobs, ownerBlob{s}, s.o.Log)
	s.codec, err = incoming.NewCodec(!s.o.Uncompress)
	if err != nil {
		return err
	}
	s.receiver = incoming.NewReceiver(s.o.Inline, s.o.Message, s.blobs, s.codec)
	s.receiver.NewBlob = s.newBlob
	s.receiver.UseFrames = s.usesFrames
	return nil
}

// openPool finds the primary, migrates its schema, and creates the pool of connections.
func (s *Store) openPool(ctx context.Context) error {
	config, err := pgdsn.Parse(s.o.URL)
	if err != nil {
		return err // this error does not contain the password
	}
	s.primary.login = s.o.Login
	if s.primary.login == nil {
		s.primary.login, err = NewLogin(s.o.URL)
		if err != nil {
			return err
		}
	}
	used := s.primary.login.value.Current()
	used.applyTo(config.ConnConfig)
	s.trace.load(s.o.TraceFile, s.o.Log)
	s.configure(config)
	if s.o.migrations == nil {
		s.o.migrations, err = schemaFiles()
		if err != nil {
			return err
		}
	}

	s.findPrimary(ctx)
	s.primary.login.primary.Store(&s.primary)
	s.primary.direct(config.ConnConfig) // of several hosts, connections try the primary first
	if err := s.checkPooler(ctx, config); err != nil {
		s.primary.login.replace(ctx, used, err) // for the next attempt to open a shard
		return err
	}

	s.schema, err = migrate(ctx, config.ConnConfig, s.o.migrations, s.o.NoUpgrade, s.o.Log)
	if err != nil {
		return wireError(err)
	}
	s.pool, err = pgxpool.NewWithConfig(ctx, config)
	return err
}

// identify reads the ID and the Line of the store, or assigns them in a new database. It also checks
// that the database is the configured shard.
func (s *Store) identify(ctx context.Context) error {
	const (
		// The column life has the incarnation.
		assign = `INSERT INTO store (one, system, line, life)
			SELECT 1, $1, $2, $3 WHERE NOT EXISTS (SELECT FROM store)
			ON CONFLICT DO NOTHING`
		read = `SELECT system, line, shard, directory, current_setting('fsync'),
			current_setting('session_replication_role') FROM store`
	)
	id := mailbox.NewID()
	var system []byte
	var line int64
	var fsync, role string
	var place membership
	err := s.onConn(ctx, func(c *pgx.Conn) error {
		incarnation, err := s.incarnationOf(ctx, c)
		if err != nil {
			return err
		}
		err = send(ctx, c, []stmt{
			{SQL: assign, Args: []any{id[:], newLine(), incarnation}},
			{SQL: read, Scan: records.Into(&system, &line, &place.shard, &place.directory, &fsync, &role)},
		})
		if err != nil {
			return err
		}
		// Check again that this server is the primary: a new database has a rank (rank.go) only
		// after its row in store is assigned.
		_, err = s.admit(ctx, c)
		return err
	})
	if err != nil {
		return err
	}
	copy(s.system[:], system)
	s.follow(hex.EncodeToString(system), line)
	if fsync != "on" {
		s.o.Log.Warn().Msg("PostgreSQL runs with fsync off: a crash may lose acknowledged mail")
	}
	if role == "replica" { // only a superuser may change it
		s.o.Log.Warn().Msg("PostgreSQL runs with session_replication_role = replica, which turns triggers off: " +
			"shared quotas are not counted, and the search index of deleted mailboxes stays")
	}
	return s.belong(ctx, place) // fails if the database is another shard
}

// newLine returns a random, positive number for a Line. The lowest bit is set, so that it is not 0.
func newLine() int64 { return rand.Int64() | 1 }

// acquire returns a connection to the primary. During a switch-over it waits for the new one, so
// that clients get no error.
func (s *Store) acquire(ctx context.Context) (*pgxpool.Conn, error) {
	for {
		c, err := s.acquireOnce(ctx)
		if err == nil {
			return c, nil
		}
		switchingOver := !Refused(err) && s.expectsPrimary()
		if !switchingOver || ctx.Err() != nil || s.writeQueues.closed() {
			return nil, err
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
		sockets := s.primary.currentSockets()
		used := s.primary.login.value.Current()
		c, err := s.pool.Acquire(ctx)
		newPrimary := sockets.ctx.Err() != nil // the sockets to the old one have been closed
		if err != nil && newPrimary && ctx.Err() == nil {
			continue
		}
		if s.primary.login.replace(ctx, used, err) {
			continue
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

// Stats implements mailstore.Operation.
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
	s.closeOnce.Do(func() {
		s.stop()
		s.writeQueues.close()
		s.tasks.Wait()
		err = s.trace.save(s.o.TraceFile)
		if s.pool != nil { // nil if Open has failed early, like codec
			s.leave() // so that other nodes do not wait for this one; needs s.ctx
		}
		s.end()
		if s.pool != nil {
			s.closePool()
		}
		if s.codec != nil {
			s.codec.Close()
		}
	})
	return err
}

// closePool closes all connections. A frozen server would delay this, so the sockets are closed by
// force after closeTimeout.
func (s *Store) closePool() {
	force := time.AfterFunc(closeTimeout, func() { s.primary.currentSockets().closeAll() })
	defer force.Stop()
	s.pool.Close()
}
