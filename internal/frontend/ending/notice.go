package ending

import (
	"context"
	"sync/atomic"
)

// A Notice announces a Plan to sessions that its maker does not know. A nil Notice is never given.
type Notice struct {
	given context.Context
	give  context.CancelFunc
	plan  atomic.Pointer[Plan]
}

// NewNotice returns a Notice that is not given yet.
func NewNotice() *Notice {
	n := new(Notice)
	n.given, n.give = context.WithCancel(context.Background())
	return n
}

// Give announces the Plan. It must be called at most once.
func (n *Notice) Give(plan *Plan) {
	n.plan.Store(plan)
	n.give()
}

// Given returns a channel that Give closes.
func (n *Notice) Given() <-chan struct{} {
	if n == nil {
		return nil
	}
	return n.given.Done()
}

// Plan returns nil before Give.
func (n *Notice) Plan() *Plan {
	if n == nil {
		return nil
	}
	return n.plan.Load()
}

// Follow adds a session to the Plan as soon as there is one, unless stop is called before.
func (n *Notice) Follow(s Session) (stop func() bool) {
	if n == nil {
		return func() bool { return true }
	}
	return context.AfterFunc(n.given, func() { n.Plan().Add(s) })
}
