package search

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"
	"golang.org/x/time/rate"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// GroupName is the name of the durable group that feeds the index.
const GroupName = "search"

// batch is the number of new messages that are indexed together, unless attachments are searched.
// Until a batch is complete, each search reads its messages.
const batch = 64

// maxRepairs limits the waiting repairs. Further requests are dropped.
const maxRepairs = 100

// A Store has the messages and their index.
type Store interface {
	mailstore.Mail
	mailstore.Events
}

// Options of an Indexer.
type Options struct {
	Store Store
	Rate  int // messages indexed in a second; 0: no limit
	// Extraction finds the text of attachments.
	Extraction Extraction
	Log        zerolog.Logger
}

// An Indexer adds new messages to the index. Several Indexers may work on one store, on any nodes.
type Indexer struct {
	o       Options
	pace    *Pace
	extract *extractor
	batch   imap.UID // number of new messages that are indexed together
	repairs chan repair
	stop    context.CancelFunc
	tasks   sync.WaitGroup

	indexed, unreadable, repaired atomic.Uint64
}

// NewIndexer returns an Indexer. The caller must let package durable serve its Group, and must
// close it.
func NewIndexer(o Options) *Indexer {
	ctx, stop := context.WithCancel(context.Background())
	ix := &Indexer{
		o:       o,
		pace:    NewPace(o.Rate),
		extract: newExtractor(o.Extraction),
		batch:   batch,
		repairs: make(chan repair, maxRepairs),
		stop:    stop,
	}
	if ix.extract != nil {
		ix.batch = 1 // only the index has the text of attachments
	}
	ix.tasks.Go(func() { ix.repair(ctx) })
	return ix
}

// Close stops the repairs that Repair has started.
func (ix *Indexer) Close() {
	ix.stop()
	ix.tasks.Wait()
}

// Group returns the durable group that calls the Indexer.
func (ix *Indexer) Group() durable.Group {
	return durable.Group{Name: GroupName, Handle: ix.handle, Rebuild: ix.catchUp}
}

// handle indexes the mailbox of some events if they complete a batch of new messages.
func (ix *Indexer) handle(ctx context.Context, d durable.Delivery) error {
	if !ix.keeps(d.Source) {
		return nil
	}
	var due imap.UIDSet // the messages that may be new to the index
	for _, e := range d.Events {
		if e.Kind == mailbox.EventChanged {
			due = append(due, completed(e.Change, ix.batch)...)
		}
	}
	if len(due) == 0 {
		return nil
	}
	box := d.Events[0].Mailbox
	u := ix.update(box)
	if d.Attempt > 1 || d.Redelivered {
		if err := u.retry(ctx, due); err != nil {
			return gone(err)
		}
	}
	return gone(ix.run(ctx, u))
}

// keeps reports whether the Store has the mailboxes of a source. Other sources are backends.
func (ix *Indexer) keeps(source string) bool {
	return slices.ContainsFunc(ix.o.Store.GroupSources(), func(s mailstore.GroupSource) bool { return s.Name == source })
}

// completed returns the messages of the batches that a Change completes.
func completed(c *mailbox.Change, batch imap.UID) (due imap.UIDSet) {
	if c.Truncated {
		return allUIDs
	}
	for _, r := range c.Added {
		if first, last := (r.Start-1)/batch, r.Stop/batch; first < last {
			due = append(due, imap.UIDRange{Start: first*batch + 1, Stop: r.Stop})
		}
	}
	return due
}

// gone returns err, or nil if the mailbox does not exist any more. A full disk is a fault of the
// store, not of the event. So the error is then of kind Unavailable, and the event is tried again
// until there is room.
func gone(err error) error {
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent:
		return nil
	case mailbox.Limit:
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "index messages", Err: err}
	}
	return err
}

func (ix *Indexer) update(box mailbox.ID) *update {
	return &update{
		store: ix.o.Store, box: box, pace: ix.pace, extractor: ix.extract,
		report: func(n int) { ix.indexed.Add(uint64(n)) },
	}
}

// run runs an update. If a message cannot be read, the index records that every search must return
// it. run then returns an error, so that the event becomes a dead letter.
func (ix *Indexer) run(ctx context.Context, u *update) error {
	if err := u.run(ctx); err != nil {
		return err
	}
	ix.unreadable.Add(uint64(len(u.failed)))
	return u.failure()
}

// failure returns an error about the messages that could not be read, or nil.
func (u *update) failure() error {
	var errs []error
	for _, f := range u.failed[:min(len(u.failed), 5)] {
		errs = append(errs, fmt.Errorf("message %d cannot be indexed, and is read by each search: %w", f.uid, f.err))
	}
	if more := len(u.failed) - len(errs); more > 0 {
		errs = append(errs, fmt.Errorf("and %d further messages", more))
	}
	return errors.Join(errs...)
}

// catchUp indexes every mailbox of a source that has at least a batch of unindexed messages.
func (ix *Indexer) catchUp(ctx context.Context, source string) error {
	if !ix.keeps(source) {
		return nil
	}
	var after mailbox.ID
	for {
		list, err := ix.o.Store.Unindexed(ctx, source, after, int(ix.batch), 1000)
		if err != nil || len(list) == 0 {
			return err
		}
		for _, box := range list {
			err := gone(ix.run(ctx, ix.update(box)))
			if err == nil {
				continue
			}
			kind := mailbox.KindOf(err)
			onlyThisMailbox := kind == mailbox.Corrupt || kind == mailbox.Other
			if !onlyThisMailbox || ctx.Err() != nil {
				return err
			}
			ix.o.Log.Warn().Err(err).Stringer("mailbox", box).Msg("some messages cannot be indexed")
		}
		after = list[len(list)-1]
	}
}

// A repair is a request to repair the index of a mailbox (see Repair).
type repair struct {
	box     mailbox.ID
	damaged bool
}

// Repair requests the repair of a mailbox's index by another goroutine, and does not wait. If
// damaged is true, the index is rebuilt. Otherwise only the messages that the index lacks are
// added.
func (ix *Indexer) Repair(box mailbox.ID, damaged bool) {
	select {
	case ix.repairs <- repair{box, damaged}:
	default: // the next search will ask again
	}
}

// repair does the work of Repair until ctx ends.
func (ix *Indexer) repair(ctx context.Context) {
	for {
		select {
		case r := <-ix.repairs:
			var err error
			if r.damaged {
				err = reset(ctx, ix.o.Store, r.box)
			}
			if err == nil {
				err = ix.run(ctx, ix.update(r.box))
			}
			if gone(err) != nil && ctx.Err() == nil {
				ix.o.Log.Warn().Err(err).Stringer("mailbox", r.box).Bool("damaged", r.damaged).
					Msg("the search index of a mailbox could not be completed")
			}
			if r.damaged {
				ix.repaired.Add(1)
			}
		case <-ctx.Done():
			return
		}
	}
}

// A Pace limits the number of messages indexed in a second, by all goroutines together.
type Pace struct {
	limiter *rate.Limiter // nil: no limit
}

// NewPace returns a Pace with a limit of perSecond messages a second; 0: no limit.
func NewPace(perSecond int) *Pace {
	if perSecond <= 0 {
		return new(Pace)
	}
	return &Pace{limiter: rate.NewLimiter(rate.Limit(perSecond), 1)}
}

// Wait waits for the time that n messages take at the limited rate. It must be called for all
// indexed messages.
func (p *Pace) Wait(ctx context.Context, n int) error {
	if p.limiter == nil {
		return ctx.Err()
	}
	// ReserveN would need a burst of n, which would let that many messages pass without a wait.
	var delay time.Duration
	for range n {
		delay = p.limiter.Reserve().Delay()
	}
	return pause.Sleep(ctx, delay)
}
