package ending

import (
	"context"
	"sync"
	"time"
)

// A Relocatable is a Holder whose session can outlast its user's move to another server.
type Relocatable interface {
	Holder
	// AsSession returns the session, which calls Work.AwaitRelocation before each command.
	AsSession() Session
}

// A Stay has the sessions that stay connected while their user moves to another server. Their commands wait
// for its end, so they can neither delay the move nor run during it. Any number of goroutines may use a Stay.
//
// Invariant: a session joins only in the activity that was judged. So a command either keeps its session out
// of the Stay, or waits.
type Stay struct {
	over    chan struct{} // closed by End and Fail
	awaited chan struct{} // closed by Hurry
	hurry   sync.Once

	mu     sync.Mutex // held while a session joins
	failed bool
}

// NewStay returns a Stay without sessions. Either End or Fail must follow, once.
func NewStay() *Stay {
	return &Stay{over: make(chan struct{}), awaited: make(chan struct{})}
}

// Add lets a session stay unless it runs a command, and reports whether it stays. This is for the loss of a
// server. Otherwise Plan.AddRelocatable decides.
func (st *Stay) Add(s Session) bool {
	if st.Has(s) {
		return true
	}
	state := s.Work().load()
	return st.accepts(state) && st.join(s.Work(), state)
}

// accepts reports whether a session in this state may join.
func (st *Stay) accepts(state Activity) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return !st.failed && state&(Running|closing|stopped|ended) == 0
}

// join adds a session, unless its state has changed.
func (st *Stay) join(w *Work, state Activity) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	earlier := w.stay.Swap(st) // first, so that a command that begins now finds the Stay
	if w.load() != state {
		w.stay.Store(earlier)
		return false
	}
	return true
}

// Has reports whether a session has joined. st may be nil.
func (st *Stay) Has(s Session) bool { return st != nil && st.has(s.Work()) }

func (st *Stay) has(w *Work) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return w.stay.Load() == st
}

// Hurry records that a client waits for the move.
func (st *Stay) Hurry() { st.hurry.Do(func() { close(st.awaited) }) }

// Awaited returns a channel that Hurry closes.
func (st *Stay) Awaited() <-chan struct{} { return st.awaited }

// End lets the commands run.
func (st *Stay) End() { close(st.over) }

// Fail refuses all further commands of the sessions.
func (st *Stay) Fail() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.failed = true
	close(st.over)
}

// HasStay reports whether AwaitRelocation may have anything to do.
func (w *Work) HasStay() bool { return w.stay.Load() != nil }

// AwaitRelocation precedes each command, whose activity is Running already. It waits for the end of the session's
// Stay, if there is one, and reports whether there was one. The error means that the command must not run:
// the move has failed, ctx has ended, or isLeaving has returned true.
func (w *Work) AwaitRelocation(ctx context.Context, isLeaving func() bool) (stayed bool, err error) {
	st := w.stay.Load()
	if st == nil {
		return false, nil
	}
	if !st.has(w) { // it has failed to join, and has its earlier Stay again
		return w.AwaitRelocation(ctx, isLeaving)
	}
	if !st.await(ctx, isLeaving) {
		return true, Moved
	}
	return true, nil
}

// ForgetRelocation follows a successful AwaitRelocation during the same command. Later calls then report no Stay.
func (w *Work) ForgetRelocation() { w.stay.Store(nil) }

// await reports whether End was called.
func (st *Stay) await(ctx context.Context, isLeaving func() bool) bool {
	st.Hurry()
	check := time.NewTicker(CheckInterval)
	defer check.Stop()
	for !isLeaving() {
		select {
		case <-st.over:
			return !st.failed // it never changes after the close
		case <-ctx.Done():
			return false
		case <-check.C:
		}
	}
	return false
}
