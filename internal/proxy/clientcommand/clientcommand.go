// Package clientcommand tells a store that a client's command waits for a call. A backend gets more time for
// such calls than for the node's own. The command travels in the context, because it also cancels the
// calls.
package clientcommand

import (
	"context"
	"sync/atomic"
)

// A Command is the context of a client's command. Any goroutine may call its methods. Those that only report
// something also accept nil, which stands for the node's own work.
type Command struct {
	context.Context
	onlyReads bool

	ended     atomic.Bool
	abandoned atomic.Bool
	timeout   atomic.Pointer[error]
}

type key struct{}

// Begin returns the context for a command. The caller must call End.
func Begin(parent context.Context, onlyReads bool) *Command {
	return &Command{Context: parent, onlyReads: onlyReads}
}

// Value implements context.Context.
func (c *Command) Value(k any) any {
	if k == (key{}) {
		return c
	}
	return c.Context.Value(k)
}

// From returns the running command of ctx, or nil.
func From(ctx context.Context) *Command {
	c, ok := ctx.Value(key{}).(*Command)
	if !ok || c.ended.Load() {
		return nil
	}
	return c
}

// Without returns a context for the node's own work during a command.
func Without(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, nil) }

// End makes all later calls with this context the node's own work.
func (c *Command) End() { c.ended.Store(true) }

// OnlyReads reports whether the command can be interrupted without harm.
func (c *Command) OnlyReads() bool { return c != nil && c.onlyReads }

// Abandon records that the client no longer waits for the answer.
func (c *Command) Abandon() { c.abandoned.Store(true) }

// Abandoned reports whether the command should stop. A write runs to its end even without its client.
func (c *Command) Abandoned() bool { return c.OnlyReads() && c.abandoned.Load() }

// TimeOut records that the command has waited as long as it may.
func (c *Command) TimeOut(cause error) { c.timeout.Store(&cause) }

// Timeout returns the argument of TimeOut, or nil. After a timeout, no step of the command may be repeated.
func (c *Command) Timeout() error {
	if c == nil {
		return nil
	}
	if cause := c.timeout.Load(); cause != nil {
		return *cause
	}
	return nil
}
