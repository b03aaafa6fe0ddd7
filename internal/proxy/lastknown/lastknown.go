// Package lastknown keeps the resolver's last answers, so that backends stay reachable while it fails or
// hangs (RFC 8767 describes the same for resolvers).
package lastknown

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

const (
	// patience is how long callers wait for the resolver if they have its last answer.
	patience = time.Second
	// hangsAfter is the wait after which a lookup counts as a failure. It leaves time for a second name server.
	hangsAfter = 10 * time.Second
	// lookupTimeout ends a lookup that no caller waits for.
	lookupTimeout = 30 * time.Second
	// maxNames limits the answers, since a lookup of users can name any number of servers.
	maxNames = 10_000
)

// A Lookup asks the resolver about one name.
type Lookup[T any] func(context.Context) (T, error)

// Answers has the last answers for some names. The zero value is empty. Any number of goroutines may use it.
type Answers[T any] struct {
	mu    sync.Mutex
	names lru.Map[string, entry[T]]
}

// An entry is the state of one name. Answers.mu guards it.
type entry[T any] struct {
	answer  T
	isKnown bool      // the resolver has given answer, and has not denied the name since
	err     error     // of the last lookup
	running *query[T] // nil if no lookup is in progress
	lookUp  Lookup[T]
}

// A query is a lookup in the background. Its result is set before done is closed.
type query[T any] struct {
	began  time.Time
	done   chan struct{}
	answer T
	err    error
}

// Get returns the resolver's answer for a name. If the resolver fails or is slow, it returns the last answer
// with isStale, and the lookup goes on in the background. That a name does not exist is no failure of the
// resolver, and ends the last answer. The caller must not change the answer.
func (a *Answers[T]) Get(ctx context.Context, name string, lookUp Lookup[T]) (answer T, isStale bool, err error) {
	a.mu.Lock()
	e := a.names.Limited(name, maxNames)
	e.lookUp = lookUp
	q := a.start(e)
	last := *e
	a.mu.Unlock()

	var impatient <-chan time.Time
	if last.isKnown {
		wait := patience - time.Since(q.began)
		if last.err != nil || wait <= 0 {
			return last.answer, true, nil
		}
		impatient = time.After(wait)
	}
	select {
	case <-q.done:
	case <-impatient:
		return last.answer, true, nil
	case <-ctx.Done():
		return answer, false, interrupted(name, ctx.Err())
	}
	if last.isKnown && isFailure(q.err) {
		return last.answer, true, nil
	}
	return q.answer, false, q.err
}

// start returns the running lookup for an entry, and begins one if necessary. a.mu is held.
func (a *Answers[T]) start(e *entry[T]) *query[T] {
	if e.running != nil {
		return e.running
	}
	q := &query[T]{began: time.Now(), done: make(chan struct{})}
	e.running = q
	go a.run(e, q, e.lookUp)
	return q
}

func (a *Answers[T]) run(e *entry[T], q *query[T], lookUp Lookup[T]) {
	defer close(q.done)
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	q.answer, q.err = lookUp(ctx)

	a.mu.Lock()
	defer a.mu.Unlock()
	e.running = nil
	e.err = q.err
	if !isFailure(q.err) {
		e.answer = q.answer
		e.isKnown = q.err == nil
	}
}

// interrupted returns the error of package net for a lookup whose context has ended.
func interrupted(name string, err error) error {
	return &net.DNSError{Name: name, Err: err.Error(), UnwrapErr: err, IsTimeout: errors.Is(err, context.DeadlineExceeded)}
}

// isFailure reports whether a lookup has got no answer.
func isFailure(err error) bool {
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	return err != nil && !(ok && dnsErr.IsNotFound)
}

// Last returns the last answer for a name, or the zero value.
func (a *Answers[T]) Last(name string) (answer T) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e := a.names.Get(name); e != nil && e.isKnown {
		return e.answer
	}
	return answer
}

// Failure returns the reason why the last answer for a name is stale, or nil. It then asks the resolver
// again, so that a later call notices its recovery even if nobody calls Get.
func (a *Answers[T]) Failure(name string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.names.Get(name)
	switch {
	case e == nil || !e.isKnown:
		return nil
	case e.err != nil:
		a.start(e)
		return e.err
	case e.running != nil && time.Since(e.running.began) >= hangsAfter:
		return fmt.Errorf("lookup %s: no answer within %v", name, hangsAfter)
	}
	return nil
}
