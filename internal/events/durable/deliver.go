package durable

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// deliver delivers the events of one mailbox or account until there are no more.
func (t *leaseTerm) deliver(q *queue) {
	for t.workers.Acquire(t.calling, 1) == nil {
		d := t.next(q)
		var err error
		if len(d.Events) > 0 {
			err = t.guard(func() error { return t.group.Handle(t.ctx, d) })
		}
		t.workers.Release(1)
		if len(d.Events) == 0 || t.ctx.Err() != nil || errors.Is(err, ErrPause) && t.pause(err) {
			return
		}
		if tried := t.done(q, d, err); tried > 0 && pause.Sleep(t.reading, t.backoff(q.owner, tried, err)) != nil {
			return
		}
	}
}

// next returns the next Delivery of a queue. If the queue is empty, next removes it, and the
// Delivery has no events.
func (t *leaseTerm) next(q *queue) Delivery {
	t.mu.Lock()
	defer t.mu.Unlock()
	events, attempt, redelivered := t.window.next(q)
	return Delivery{Events: events, Source: t.source.Name, Fence: t.lease.Fence, Attempt: attempt, Redelivered: redelivered}
}

// done handles the result of a Delivery. If the events must be delivered again, done returns the
// number of deliveries so far, otherwise 0.
func (t *leaseTerm) done(q *queue, d Delivery, err error) (tried int) {
	t.mu.Lock()
	tried = t.window.done(q, err, time.Now())
	t.mu.Unlock()
	t.counters.lastError.Store(new(err))
	if err != nil {
		t.counters.failures.Add(1)
		where := fmt.Errorf("account %s, mailbox %s, attempt %d: %w", d.Events[0].Account, d.Events[0].Mailbox, d.Attempt, err)
		if tried > 0 {
			t.warn(where, "a durable listener failed; trying again")
			return tried
		}
		t.warn(where, "a durable listener failed for the last time: the event is a dead letter")
	}
	n := int64(len(d.Events))
	t.counters.queued.Add(-n)
	if err != nil {
		t.counters.dead.Add(1)
	} else {
		t.counters.handled.Add(uint64(n))
	}
	switch {
	case d.Redelivered:
		t.letters.Release(1)
	case err == nil:
		t.room.Release(n)
	default: // the dead letter keeps its place until it is recorded
	}
	pause.Wake(t.progress)
	return 0
}

// guard calls a function of the listener and turns a panic into an error.
func (t *leaseTerm) guard(call func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			t.log.Error().Interface("panic", p).Bytes("stack", debug.Stack()).Msg("a durable listener panicked")
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return call()
}

// longestRetryAfter limits the pause that a listener can ask for.
const longestRetryAfter = time.Hour

// backoff returns the pause after a number of failures in a row. The pause is random within limits,
// so that the attempts for many mailboxes are spread over time. If err has a method RetryAfter, the
// listener itself chooses the pause.
func (t *leaseTerm) backoff(o owner, failures int, err error) time.Duration {
	var r interface{ RetryAfter() time.Duration }
	if errors.As(err, &r) && r.RetryAfter() > 0 {
		return min(r.RetryAfter(), longestRetryAfter)
	}
	delay := backoff.Delay(t.o.RetryBase, t.o.RetryMax, max(failures, 1))
	jitter := rand.New(rand.NewPCG(t.seed+uint64(failures), binary.NativeEndian.Uint64(o.id[:])))
	return delay*3/4 + time.Duration(jitter.Int64N(int64(delay)/2+1))
}

// pause pauses the group in all sources, because the listener has returned an ErrPause. The result
// is false if the group could not be paused in this term's own source; the caller then tries the
// event again later. If another source fails, pause only logs this: the listener can pause the
// group there when it gets the next event of that source.
func (t *leaseTerm) pause(why error) bool {
	paused := mailstore.GroupChange{Paused: new(true)}
	if err := t.source.ChangeGroup(t.ctx, t.group.Name, paused); err != nil {
		t.warn(err, "cannot pause a group")
		return false
	}
	for _, s := range t.o.Sources {
		if err := s.ChangeGroup(t.ctx, t.group.Name, paused); err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			t.warn(err, "cannot pause a group in another database yet")
		}
	}
	t.log.Warn().Err(why).Msg("a durable listener has paused its group")
	t.end(errPaused)
	return true
}

// redeliver delivers dead letters again when an operator has asked for it.
func (t *leaseTerm) redeliver() {
	if t.lease.Redeliver {
		pause.Wake(t.redelivery)
	}
	for {
		select {
		case <-t.redelivery:
		case <-t.reading.Done():
			return
		}
		t.mu.Lock()
		busy := t.window.redelivering > 0 // the results of earlier dead letters are not recorded yet
		t.mu.Unlock()
		if busy {
			continue // the next renewal of the lease asks again
		}
		if err := t.redeliverAll(t.reading); err != nil && t.reading.Err() == nil {
			t.warn(err, "cannot read a group's dead letters; trying again")
		}
	}
}

// maxLetters is the number of dead letters that are delivered again at a time.
const maxLetters = 100

// redeliverAll delivers all dead letters that an operator wants to be delivered again.
func (t *leaseTerm) redeliverAll(ctx context.Context) error {
	for after := int64(0); ; {
		letters, err := t.source.DeadLetters(ctx, t.group.Name, after, maxLetters)
		if err != nil {
			return err
		}
		for _, d := range letters {
			after = d.ID
			if !d.Due {
				continue
			}
			if err := t.letters.Acquire(ctx, 1); err != nil {
				return err
			}
			t.counters.queued.Add(1)
			t.mu.Lock()
			q := t.window.redeliver(d)
			t.mu.Unlock()
			if q != nil {
				t.deliveries.Go(func() { t.deliver(q) })
			}
		}
		if len(letters) < maxLetters {
			return nil
		}
	}
}
