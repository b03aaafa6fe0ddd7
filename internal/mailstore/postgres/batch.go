package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// Under load, small requests for different mailboxes share a transaction, a batch. The database
// needs little more time for a statement with many rows than for a statement with one.
const (
	// batchTurns is the number of batches of one kind that run while further requests gather.
	batchTurns = 2
	// batchWait limits how long a request waits for a turn, and how long a batch waits for a lock.
	// So a locked mailbox does not hold up the others.
	batchWait = 10 * time.Millisecond
	// batchUIDs is the largest number of messages whose flags one request of a batch changes.
	batchUIDs = 20
)

var batchTimeout = fmt.Sprintf(`SELECT set_config('lock_timeout', '%d', true)`, batchWait.Milliseconds())

// A batcher gathers the requests for the batches of one kind: guesses (see tx), or changes of
// flags.
type batcher struct {
	turns   chan struct{} // has an element for each running batch
	waiting chan *request // not buffered
}

func newBatcher() batcher {
	return batcher{turns: make(chan struct{}, batchTurns), waiting: make(chan *request)}
}

// tryBatched is like try, but a single small request may join the requests for other mailboxes. If
// the batch fails, each of its requests runs alone. Without load, no request waits.
func (s *Store) tryBatched(ctx context.Context, group []*request) error {
	r, b := group[0], s.flagBatches
	if !r.reads {
		b = s.guessBatches
	}
	if len(group) > 1 || !r.small || !r.reads && s.guessFor(group) == nil {
		return s.try(ctx, group)
	}
	r.batched = make(chan error, 1)
	select {
	case b.waiting <- r:
	case b.turns <- struct{}{}:
		defer func() { <-b.turns }()
		s.runBatch(ctx, b, r)
	case <-time.After(s.o.turnWait):
		s.runBatch(ctx, b, r)
	}
	if err := <-r.batched; err == nil || mailbox.KindOf(err) == mailbox.Unknown {
		return err
	}
	return s.try(ctx, group)
}

// runBatch runs requests together with the waiting ones, and sends the outcome to each of them.
func (s *Store) runBatch(ctx context.Context, b batcher, batch ...*request) {
	for more := true; more && len(batch) < groupLen; {
		select {
		case r := <-b.waiting:
			batch = append(batch, r)
		default:
			more = false
		}
	}
	err := errAlone
	if guess := s.guessFor(batch); len(batch) > 1 && (batch[0].reads || guess != nil) {
		err = s.attempt(ctx, batch, guess)
	}
	for _, r := range batch {
		r.batched <- err
	}
}
