package filters

import (
	"context"
	"errors"
	"runtime"
)

// Slots let as many goroutines at a time do a kind of work as there are processors. Compiling a script, or running one
// on a large mail, can take 40 MB, and more of that at a time would end no sooner.
type Slots struct{ taken chan struct{} }

// NewSlots returns free Slots.
func NewSlots() *Slots { return &Slots{taken: make(chan struct{}, runtime.GOMAXPROCS(0))} }

var errStopping = errors.New("the node is stopping")

// A slot is the claim of one goroutine on Slots. Without Slots it never waits.
type slot struct {
	slots  *Slots
	isHeld bool
}

// take waits for a free slot, unless the goroutine has one. stop may be nil.
func (s *slot) take(ctx context.Context, stop <-chan struct{}) error {
	if s.isHeld || s.slots == nil {
		return nil
	}
	select { // a stop ends only the waiting
	case s.slots.taken <- struct{}{}:
		s.isHeld = true
		return nil
	default:
	}
	select {
	case s.slots.taken <- struct{}{}:
		s.isHeld = true
		return nil
	case <-stop:
		return errStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *slot) release() {
	if s.isHeld {
		<-s.slots.taken
		s.isHeld = false
	}
}
