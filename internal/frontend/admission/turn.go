package admission

import (
	"container/list"
	"context"
	"time"
)

// A Turn is one step of one client.
type Turn struct {
	queue   *Queue
	ctx     context.Context
	step    Step
	arrived time.Time
	limit   time.Duration // of the wait; 0: none
	wake    func(*Turn)

	// Queue.mu guards these fields.
	element *list.Element // nil unless it waits
	slot    *list.Element // in Queue.holders until the slot is freed; nil before the step
	err     error         // why the wait has ended; it does not change afterwards
}

// Await waits until a step may begin. It gives up soon after limit, unless that is 0. The caller must call done
// after the step. The error is ErrOverloaded, admission.ErrLeft, or that of ctx.
func (q *Queue) Await(ctx context.Context, step Step, limit time.Duration) (done func(), err error) {
	if q == nil {
		return func() {}, nil
	}
	woken := make(chan struct{})
	t := q.Enqueue(ctx, step, limit, func(*Turn) { close(woken) })
	select {
	case <-woken:
	case <-ctx.Done():
		t.abort(ctx.Err())
	}
	return t.Begin()
}

// Enqueue is Await for a client without a goroutine, and does not watch for the end of ctx. It calls wake once,
// with the Queue's lock held, when the wait has ended for any reason. Then the client must call Begin.
func (q *Queue) Enqueue(ctx context.Context, step Step, limit time.Duration, wake func(*Turn)) *Turn {
	t := &Turn{queue: q, ctx: ctx, step: step, arrived: time.Now(), limit: limit, wake: wake}
	q.add(t)
	return t
}

// Begin returns the results of Await for a Turn whose wait has ended. Only the first call of done counts.
func (t *Turn) Begin() (done func(), err error) {
	if t.err != nil {
		return nil, t.err
	}
	done = func() { t.queue.release(t) }
	err = t.ctx.Err()
	if ClientLeft(t.ctx, t.arrived) {
		err = ErrLeft
	}
	if err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// Cancel ends the wait with context.Canceled, unless it has ended already.
func (t *Turn) Cancel() { t.abort(context.Canceled) }

func (t *Turn) abort(err error) {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	if t.element != nil {
		t.endWait(err)
	}
}

// endWait takes a waiting Turn out of the queue. Queue.mu is held.
func (t *Turn) endWait(err error) {
	t.queue.waiting[t.step].Remove(t.element)
	t.element = nil
	t.err = err
	t.wake(t)
}

type slotKey struct{}

// WithSlot returns a context for the work of a step. done is the result of Await.
func WithSlot(ctx context.Context, done func()) context.Context {
	return context.WithValue(ctx, slotKey{}, done)
}

// Release frees the slot of ctx, if it has one. Call it before a long wait, which a busy Queue would notice
// only after several ticks.
func Release(ctx context.Context) {
	if done, ok := ctx.Value(slotKey{}).(func()); ok {
		done()
	}
}
