package durable

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A Runner serves durable groups on one node. Its methods may be called from any goroutine.
type Runner struct {
	o    Options
	seed uint64 // for random pauses

	// Close ends these contexts one after the other:
	//
	//   - stopping first: from then on, no more events are read.
	//   - drainOver after that: from then on, no more calls of listeners begin.
	//   - ctx last, when all work is done or the context of Close has ended.
	stopping, drainOver, ctx context.Context
	stop, endDrain           context.CancelFunc
	end                      context.CancelCauseFunc
	work                     sync.WaitGroup // one for each part

	mu    sync.Mutex
	parts []*part
}

// errClosed is the cause of a context that ended with Close.
var errClosed = errors.New("the node stops")

// New returns a Runner without groups.
func New(o Options) *Runner {
	var seed [8]byte
	rand.Read(seed[:]) // simulations seed crypto/rand, so that their runs repeat
	r := &Runner{o: o.withDefaults(), seed: binary.NativeEndian.Uint64(seed[:])}
	r.ctx, r.end = context.WithCancelCause(context.Background())
	r.stopping, r.stop = context.WithCancel(r.ctx)
	r.drainOver, r.endDrain = context.WithCancel(r.ctx)
	return r
}

// Serve begins to serve a group, and does not wait for its lease. It refuses a second group with
// the same name.
func (r *Runner) Serve(g Group) error {
	if err := CheckName(g.Name); err != nil {
		return err
	}
	if g.Handle == nil {
		return fmt.Errorf("group %s has no handler", g.Name)
	}
	if len(r.o.Sources) == 0 {
		return fmt.Errorf("group %s: the store does not support durable groups", g.Name)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopping.Err() != nil {
		return fmt.Errorf("group %s: %w", g.Name, errClosed)
	}
	if slices.ContainsFunc(r.parts, func(p *part) bool { return p.group.Name == g.Name }) {
		return fmt.Errorf("group %s is served already", g.Name)
	}
	for _, s := range r.o.Sources {
		p := newPart(r, g, s)
		r.parts = append(r.parts, p)
		r.work.Go(p.run)
		if g.Lead != nil {
			break
		}
	}
	return nil
}

// Stats returns the state of each group and source.
func (r *Runner) Stats() []Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]Stats, len(r.parts))
	for i, p := range r.parts {
		list[i] = p.stats()
	}
	return list
}

const (
	// drainTime is the time for handling the events that are already read when a node stops.
	drainTime = time.Second
	// closeGrace is the time for the last writes to the store.
	closeGrace = 2 * time.Second
)

// Close hands the groups over to other nodes. It reads no more events. For one second, it continues
// to handle the events already read; the next node handles the rest. Then Close waits for the calls
// in progress and releases the leases. If ctx ends first, Close ends the contexts of the handlers
// and returns the cause of ctx. Close does not wait for handlers that ignore the end of their
// context.
func (r *Runner) Close(ctx context.Context) error {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	defer time.AfterFunc(drainTime, r.endDrain).Stop()
	done := make(chan struct{})
	go func() {
		r.work.Wait()
		close(done)
	}()
	select {
	case <-done:
		r.end(errClosed)
		return nil
	case <-ctx.Done():
	}
	r.end(errClosed)
	select {
	case <-done:
	case <-time.After(closeGrace):
	}
	return context.Cause(ctx)
}
