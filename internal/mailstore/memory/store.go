package memory

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/mailbox"
)

// A Store gives one node access to a World. It keeps no deleted messages, and has no statistics.
type Store struct {
	mailstore.Empty
	w    *World
	node Node

	// World.mu protects these fields.
	closed    bool
	published chan struct{} // closed when this node's last commit is published
}

var _ mailstore.Store = (*Store)(nil)

// Check finds nothing: the mail exists only once, in the World.
func (s *Store) Check(context.Context, mailstore.CheckOptions, func(mailstore.Finding)) error {
	return nil
}

var errClosed = errors.New("the store is closed")

// A tx is one write. It cannot be rolled back, so each write first checks everything that could
// make it fail.
type tx struct {
	w      *World
	op     string
	now    time.Time
	events []mailbox.Event

	delivery bool               // the messages to be added are a delivery
	freed    mailbox.QuotaUsage // negative usage of the message that the new one replaces
}

// emit adds an event to the feed, and to the events to be published.
func (t *tx) emit(e mailbox.Event) { t.events = append(t.events, e) }

// read locks the World and calls the function run.
func (s *Store) read(ctx context.Context, op string, run func(w *World) error) error {
	if err := s.before(ctx, op); err != nil {
		return err
	}
	if err := s.readLocked(op, run); err != nil {
		return err
	}
	return s.node.Hook(ctx, After, op)
}

func (s *Store) readLocked(op string, run func(w *World) error) error {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.closed {
		return unavailable(op, errClosed)
	}
	return run(s.w)
}

// write locks the World and calls the function run. After that it publishes the events, in the
// order of this node's commits. If run returns an error, it must have changed nothing.
func (s *Store) write(ctx context.Context, op string, run func(t *tx) error) error {
	if err := s.before(ctx, op); err != nil {
		return err
	}
	c, err := s.commit(op, run)
	if err != nil {
		return err
	}
	defer close(c.published)
	if err := s.node.Hook(ctx, After, op); err != nil {
		return &mailbox.Error{Kind: mailbox.Unknown, Op: op, Err: err}
	}
	<-c.turn
	if len(c.events) > 0 {
		s.node.Publish(c.events)
	}
	return nil
}

// readBox is read for a mailbox.
func (s *Store) readBox(ctx context.Context, op string, id mailbox.ID, run func(w *World, b *box) error) error {
	return s.read(ctx, op, func(w *World) error {
		b, err := w.box(op, id)
		if err != nil {
			return err
		}
		return run(w, b)
	})
}

// readAccount is read for an account.
func (s *Store) readAccount(ctx context.Context, op string, id mailbox.AccountID, run func(w *World, a *account) error) error {
	return s.read(ctx, op, func(w *World) error {
		a, err := w.account(op, id)
		if err != nil {
			return err
		}
		return run(w, a)
	})
}

// writeBox is write for a mailbox.
func (s *Store) writeBox(ctx context.Context, op string, id mailbox.ID, run func(t *tx, b *box) error) error {
	return s.write(ctx, op, func(t *tx) error {
		b, err := t.w.box(op, id)
		if err != nil {
			return err
		}
		return run(t, b)
	})
}

// writeAccount is write for an account.
func (s *Store) writeAccount(ctx context.Context, op string, id mailbox.AccountID, run func(t *tx, a *account) error) error {
	return s.write(ctx, op, func(t *tx) error {
		a, err := t.w.account(op, id)
		if err != nil {
			return err
		}
		return run(t, a)
	})
}

// result returns v, or a zero value if there is an error.
func result[T any](v T, err error) (T, error) {
	if err != nil {
		v = *new(T)
	}
	return v, err
}

// A commit is a committed write whose events are not published yet.
type commit struct {
	events    []mailbox.Event
	turn      <-chan struct{} // closed when the previous commit is published
	published chan struct{}   // closed when this one is published
}

func (s *Store) commit(op string, run func(t *tx) error) (c commit, err error) {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.closed {
		return c, unavailable(op, errClosed)
	}
	t := &tx{w: s.w, op: op, now: time.Now()}
	if err := run(t); err != nil {
		return c, err
	}
	t.warn()
	for _, e := range t.events {
		s.w.feed = append(s.w.feed, feedEvent{t.now, feedcodec.Encode(e)})
	}
	c = commit{t.events, s.published, make(chan struct{})}
	s.published = c.published
	return c, nil
}

// before calls the hook at the beginning of a call, and returns an error if ctx has ended.
func (s *Store) before(ctx context.Context, op string) error {
	if err := s.node.Hook(ctx, Before, op); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return unavailable(op, err)
	}
	return nil
}

// Ready implements mailstore.Store.
func (s *Store) Ready(ctx context.Context) error {
	return s.read(ctx, "Ready", func(*World) error { return nil })
}

// Close implements mailstore.Store. The World and the Stores of other nodes stay open. Close may be
// called twice.
func (s *Store) Close() error {
	s.w.mu.Lock()
	s.closed = true
	last := s.published
	s.w.mu.Unlock()
	<-last
	return nil
}

func unavailable(op string, err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err}
}

func refuse(kind mailbox.Kind, op, text string) error {
	return &mailbox.Error{Kind: kind, Op: op, Text: text}
}
