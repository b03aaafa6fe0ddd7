// Package sharded stores mail in several PostgreSQL databases, the shards. Each account is in
// exactly one of them. The first shard also has the directory, which records the shard of each
// account. A process asks the directory once for each account, and caches the answer.
//
// The cache may be outdated, because accounts can be moved. This is safe: a shard that an account
// has left knows neither the account nor its mailboxes, so neither reads nor writes can reach the
// wrong database. If a shard does not know an account, the process asks the directory again.
//
// If a shard is unavailable, only its own accounts are affected, with errors of kind Unavailable.
// Without the first shard, users who are not in this process's cache cannot log in.
package sharded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// A Shard is one of the databases.
type Shard struct {
	Name string // unique and permanent, because the directory stores it
	// Postgres configures the database. Open sets Shard and Directory. Blobs must belong to this
	// shard alone, and the limits must be the same for all shards.
	Postgres postgres.Options
	Closed   bool // it gets no new accounts
}

// Options configure a Store. Zero values mean the defaults.
type Options struct {
	Shards []Shard // at least one; the first has the directory
	// TempDir is the directory for incoming messages larger than Inline. If it is empty, the system's
	// temporary directory is used.
	TempDir string
	Log     zerolog.Logger

	// Remember limits the cache: it is the largest number of accounts, of mailboxes and of names;
	// default 100,000. Each entry takes about 100 bytes.
	Remember int
	// RetryAfter is how long the feed skips a shard that was unavailable. It is also the interval
	// at which the store tries again to open such a shard. The default is 1 s.
	RetryAfter time.Duration
	// FeedTimeout limits how long the feed waits for one shard; default 1 s.
	FeedTimeout time.Duration
	// MovePause limits how long writes to an account wait at the end of its move; default 10 s.
	MovePause time.Duration
}

// central has the requests that only the first shard answers. It has the rights on the mailboxes of
// all shards, the files that all nodes share, and all entries: their accounts may be in no shard.
type central interface {
	mailstore.ACLs
	mailstore.Entries
	mailstore.EntryReader
	SharedFile(ctx context.Context, name string) ([]byte, error)
	ChangeSharedFile(ctx context.Context, name string, change func(old []byte) ([]byte, error)) error
}

// A Store gives access to all shards.
type Store struct {
	mailstore.Defaults
	central
	o        Options
	shards   []*shard
	missing  missingShards
	routes   routes
	drafts   *drafts
	receiver *incoming.Receiver
	codec    *incoming.Codec

	distributing  sync.Mutex    // held while the shares of a quota are distributed
	distributions atomic.Uint64 // number of raised shares

	interrupt func(step string) error // set by tests: its error interrupts a move at this step

	stop  context.CancelFunc
	tasks sync.WaitGroup // open the shards that were unavailable at the start, and find missing ones
	once  sync.Once
	err   error // of Close
}

var _ mailstore.Store = (*Store)(nil)

// A shard is a database that may not be open yet.
type shard struct {
	Shard
	store     atomic.Pointer[postgres.Store]
	feedPause atomic.Pointer[time.Time] // after a failure, the feed is not read before this time
}

// get returns the shard's store, or an error of kind Unavailable.
func (sh *shard) get(op string) (*postgres.Store, error) {
	if s := sh.store.Load(); s != nil {
		return s, nil
	}
	return nil, unavailable(op, "shard "+sh.Name+" has not been reached yet")
}

// unavailable returns an error whose cause is for the log, not for clients.
func unavailable(op, cause string) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: errors.New(cause)}
}

// refuse returns an error with a text for clients.
func refuse(kind mailbox.Kind, op, text string) error {
	return &mailbox.Error{Kind: kind, Op: op, Text: text}
}

// ask returns the result of f for a shard, or an error of kind Unavailable.
func ask[T any](sh *shard, op string, f func(*postgres.Store) (T, error)) (v T, err error) {
	store, err := sh.get(op)
	if err != nil {
		return v, err
	}
	return f(store)
}

// Open opens the shards. The first shard must be available. If others are unavailable, Open returns
// nevertheless, and tries them again in the background.
func Open(ctx context.Context, o Options) (_ *Store, err error) {
	if len(o.Shards) == 0 {
		return nil, errors.New("no shards are configured")
	}
	o.Remember = cmp.Or(max(o.Remember, 0), defaults.StoreShardingRemember)
	o.RetryAfter = cmp.Or(max(o.RetryAfter, 0), defaults.StoreShardingRetryAfter)
	o.FeedTimeout = cmp.Or(max(o.FeedTimeout, 0), defaults.StoreShardingFeedTimeout)
	o.MovePause = cmp.Or(max(o.MovePause, 0), defaults.StoreShardingMovePause)
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	s := &Store{o: o, routes: newRoutes(o.Remember), drafts: newDrafts(o.TempDir), stop: stop}
	s.missing.suspected = make(chan struct{}, 1)
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	first := o.Shards[0].Postgres
	if s.codec, err = incoming.NewCodec(!first.Uncompress); err != nil {
		return nil, err
	}
	first.Inline = cmp.Or(max(first.Inline, 0), postgres.DefaultInline)
	s.receiver = incoming.NewReceiver(min(first.Inline, incoming.MaxInline), first.Message, s.drafts, s.codec)
	s.receiver.UseFrames = func(context.Context) bool { return true } // a shard with format 1 unpacks the draft
	for _, sh := range o.Shards {
		sh.Postgres.Shard = sh.Name
		s.shards = append(s.shards, &shard{Shard: sh})
	}
	if err := s.open(ctx, s.shards[0]); err != nil {
		return nil, err
	}
	s.central = s.main()
	errs := make([]error, len(s.shards))
	var opening sync.WaitGroup
	for i, sh := range s.shards[1:] {
		opening.Go(func() { errs[i] = s.open(ctx, sh) })
	}
	opening.Wait()
	for i, sh := range s.shards[1:] {
		if mailbox.KindOf(errs[i]) == mailbox.Unavailable {
			o.Log.Warn().Err(errs[i]).Str("shard", sh.Name).Msg("shard is unavailable; trying again")
			s.tasks.Go(func() { s.openLater(background, sh) })
			errs[i] = nil
		}
	}
	if !first.NoMaintenance {
		s.tasks.Go(func() { s.watchMissing(background) })
	}
	return s, errors.Join(errs...)
}

func (s *Store) open(ctx context.Context, sh *shard) error {
	o := sh.Postgres
	o.RaiseShare = func(ctx context.Context, n *postgres.NeedsShare) error { return s.raiseShare(ctx, sh, n) }
	if sh != s.shards[0] {
		o.Directory = s.main()
	}
	store, err := postgres.Open(ctx, o)
	if err != nil {
		return err
	}
	if err := s.shareQuotas(ctx, sh, store); err != nil {
		return errors.Join(err, store.Close())
	}
	sh.store.Store(store)
	return nil
}

// openLater opens a shard as soon as it is available.
func (s *Store) openLater(ctx context.Context, sh *shard) {
	for pause.Sleep(ctx, s.o.RetryAfter) == nil {
		err := s.open(ctx, sh)
		if err == nil {
			s.o.Log.Info().Str("shard", sh.Name).Msg("shard is available")
			return
		}
		if mailbox.KindOf(err) != mailbox.Unavailable && ctx.Err() == nil {
			s.o.Log.Error().Err(err).Str("shard", sh.Name).Msg("cannot open the shard; trying again")
		}
	}
}

// main returns the first shard, which is always open.
func (s *Store) main() *postgres.Store { return s.shards[0].store.Load() }

// reached returns the stores of the shards that are open.
func (s *Store) reached() (list []*postgres.Store) {
	for _, sh := range s.shards {
		if store := sh.store.Load(); store != nil {
			list = append(list, store)
		}
	}
	return list
}

// directory returns the directory.
func (s *Store) directory() postgres.Directory { return s.main().Directory() }

// named returns the shard with this name. A shard that is missing in this process's configuration
// counts as unavailable, because the configuration of other nodes may already have it.
func (s *Store) named(op, name string) (*shard, error) {
	for _, sh := range s.shards {
		if sh.Name == name {
			return sh, nil
		}
	}
	s.missing.suspect()
	return nil, unavailable(op, "shard "+name+" is not in this node's configuration")
}

// Ready implements mailstore.Store. One available shard is enough, because its accounts can be
// served.
func (s *Store) Ready(ctx context.Context) error {
	errs := s.first(ctx, "ready", func(ctx context.Context, store *postgres.Store) error { return store.Ready(ctx) })
	return errors.Join(errs...)
}

// first calls f for all shards concurrently. As soon as one call succeeds, it cancels the others
// and returns nil. If all fail, it returns their errors.
func (s *Store) first(ctx context.Context, op string, f func(context.Context, *postgres.Store) error) (errs []error) {
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	answers := make(chan error, len(s.shards))
	for _, sh := range s.shards {
		asking.Go(func() {
			answers <- sh.do(op, func(store *postgres.Store) error { return f(ctx, store) })
		})
	}
	for range s.shards {
		err := <-answers
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errs
}

// Maintain runs the periodic maintenance of all shards now.
func (s *Store) Maintain(ctx context.Context) error {
	return s.each("maintain", func(store *postgres.Store) error { return store.Maintain(ctx) })
}

// each calls f for each shard in turn and joins the errors.
func (s *Store) each(op string, f func(*postgres.Store) error) error {
	var errs []error
	for _, sh := range s.shards {
		errs = append(errs, sh.do(op, f))
	}
	return errors.Join(errs...)
}

// Format is postgres.Store.Format for all shards. The error is of kind Cannot if their formats differ.
func (s *Store) Format(ctx context.Context, to int) (format int, err error) {
	names := make(map[int][]string)
	err = s.each("change format", func(store *postgres.Store) (err error) {
		if format, err = store.Format(ctx, to); err != nil {
			return fmt.Errorf("shard %s: %w", store.Shard(), err)
		}
		names[format] = append(names[format], store.Shard())
		return nil
	})
	if err == nil && len(names) > 1 {
		text := fmt.Sprintf(`the shards %v have format 1, and %v format 2: `+
			`run "imapd store-format 1" or "imapd store-format 2"`, names[1], names[2])
		return 0, refuse(mailbox.Cannot, "show format", text)
	}
	return format, err
}

// Close implements mailstore.Store. It may be called twice.
func (s *Store) Close() error {
	s.once.Do(func() {
		s.stop()
		s.tasks.Wait()
		for _, store := range s.reached() {
			s.err = errors.Join(s.err, store.Close())
		}
		if s.codec != nil {
			s.codec.Close()
		}
	})
	return s.err
}
