// Package secret rotates the passwords and keys that a node presents to other servers, so that
// either side may change first.
//
// A new secret is tried once. If that fails, the old one stays in use, and the new one is tried once
// more when the server rejects the old one. It is not tried more often, because servers lock accounts
// after failed logins. Databases do not, and their errors differ with each pooler. So there, any failed
// connection leads to a trial; see NewForDatabase.
package secret

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// A Verdict says what the result of a request shows about the secret in it.
type Verdict int

const (
	// Unknown means that the server has not judged the secret, for example in an outage.
	Unknown Verdict = iota
	// Accepted means that the secret works, even if the request has failed for another reason.
	Accepted
	// Rejected means that the server has refused the secret.
	Rejected
	// Ambiguous is a refusal that may have another cause, such as a user's wrong password.
	Ambiguous
)

// Judge returns the verdict for a request that can succeed only with a valid secret.
func Judge(err error, isRejection func(error) bool) Verdict {
	switch {
	case err == nil:
		return Accepted
	case isRejection(err):
		return Rejected
	}
	return Unknown
}

// JudgeConnection returns the verdict for a connection to a database. Any failure counts, unless the caller has left.
func JudgeConnection(ctx context.Context, err error) Verdict {
	return Judge(err, func(error) bool { return !errors.Is(ctx.Err(), context.Canceled) })
}

// An Attempt makes one request with a secret. Unless the verdict is Accepted, the error must say why,
// and the request must be safe to repeat. An Attempt may call only Current of its own Value.
type Attempt[T any] func(T) (Verdict, error)

// An Outcome returns the reason why a new secret is not in use. It returns nil once the secret has
// been accepted, and while it awaits its first request.
type Outcome func() error

// A Value has the secret in use, and perhaps a new one. Any number of goroutines may use it.
//
// Invariant: a secret that has failed becomes the current one only after the server has accepted it, and
// at most one request at a time carries a secret that is not the current one.
type Value[T any] struct {
	equal      func(a, b T) bool
	retryEvery time.Duration     // 0: a new secret is tried only twice
	current    atomic.Pointer[T] // changes only while mu is held

	mu   sync.Mutex
	next *candidate[T] // nil without a new secret
}

// A candidate is a new secret that the server has not accepted yet. Value.mu guards its fields.
type candidate[T any] struct {
	value T
	// failure is the error of the last trial that has counted. It is nil before the first one.
	failure error
	// exhausted is set when the server has rejected both secrets. It is cleared when the server accepts
	// the old one again: that rejection then had another cause, such as a locked user.
	exhausted bool
	// retryAt is the earliest time of the next trial, with Value.retryEvery.
	retryAt time.Time
	// running is closed when the present trial ends. It is nil between trials.
	running chan struct{}
}

func (c *candidate[T]) isUntried() bool { return c.failure == nil && c.running == nil }

// New returns a Value with its first secret.
func New[T comparable](first T) *Value[T] {
	return NewFunc(first, func(a, b T) bool { return a == b })
}

// NewFunc is New for secrets that are compared by a function.
func NewFunc[T any](first T, equal func(a, b T) bool) *Value[T] {
	v := &Value[T]{equal: equal}
	v.current.Store(&first)
	return v
}

// databaseRetry is the least time between two trials that follow failed connections to a database.
const databaseRetry = 10 * time.Second

// NewForDatabase is NewFunc for a secret that is tried again and again. The first failure of the old one tries
// the new one at once, and later ones at most every ten seconds.
func NewForDatabase[T any](first T, equal func(a, b T) bool) *Value[T] {
	v := NewFunc(first, equal)
	v.retryEvery = databaseRetry
	return v
}

// Current returns the secret in use.
func (v *Value[T]) Current() T { return *v.current.Load() }

// Propose makes next the new secret, which Try or the next Use tries. It replaces any earlier new
// secret. If next is the current one, there is no new secret afterwards.
func (v *Value[T]) Propose(next T) {
	v.mu.Lock()
	defer v.mu.Unlock()
	earlier := v.next
	v.next = nil
	if v.equal(next, v.Current()) {
		return
	}
	// A node that has made no request since the last change, such as a webhook's standby, would
	// otherwise fall back to a secret that was revoked long ago.
	if earlier != nil && earlier.isUntried() && !v.equal(next, earlier.value) {
		v.current.Store(&earlier.value)
	}
	v.next = &candidate[T]{value: next}
}

// Try makes the first trial of the new secret, unless that has begun already. After an Ambiguous
// verdict, the trial is left to Use.
func (v *Value[T]) Try(trial Attempt[T]) {
	c := v.claimUntried()
	if c == nil {
		return
	}
	verdict, err := v.run(c, trial, nil)
	if verdict == Unknown {
		v.recordFailure(c, err)
	}
}

// Change is Propose followed by Try.
func (v *Value[T]) Change(next T, trial Attempt[T]) Outcome {
	v.Propose(next)
	v.Try(trial)
	return v.Failure
}

// Failure is the Outcome of the new secret.
func (v *Value[T]) Failure() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.next == nil {
		return nil
	}
	return v.next.failure
}

// Use makes a request with the secret that the server accepts. It calls attempt once, or twice while
// there is a new secret, and returns the error of the last call.
func (v *Value[T]) Use(ctx context.Context, attempt Attempt[T]) error {
	if c := v.claimUntried(); c != nil {
		return v.useUntried(c, attempt)
	}
	used := v.Current()
	verdict, err := attempt(used)
	if verdict == Accepted {
		v.allowRetry()
	}
	if verdict == Accepted || verdict == Unknown {
		return err
	}
	c, replaced := v.claimRetry(ctx, used)
	switch {
	case replaced:
		_, err = attempt(v.Current())
	case c != nil:
		_, err = v.run(c, attempt, &verdict)
	}
	return err
}

// useUntried makes a request the first trial of a new secret, and falls back to the old one.
func (v *Value[T]) useUntried(c *candidate[T], attempt Attempt[T]) error {
	verdict, trialErr := v.run(c, attempt, nil)
	if verdict == Accepted {
		return trialErr
	}
	verdict, err := attempt(v.Current())
	if verdict == Accepted { // so the new secret was the cause, whatever its verdict
		v.recordFailure(c, trialErr)
	}
	return err
}

// Replace is for callers that cannot pass their request to Use. It follows the rejection of a result
// of Current, and reports whether another secret is current now.
func (v *Value[T]) Replace(ctx context.Context, rejected T, trial Attempt[T]) bool {
	c, replaced := v.claimRetry(ctx, rejected)
	if c == nil {
		return replaced
	}
	verdict, _ := v.run(c, trial, new(Rejected)) // Failure reports the error
	return verdict == Accepted
}

// claimUntried returns the new secret if it awaits its first trial. The caller must pass it to run.
func (v *Value[T]) claimUntried() *candidate[T] {
	v.mu.Lock()
	defer v.mu.Unlock()
	c := v.next
	if c == nil || !c.isUntried() {
		return nil
	}
	c.running = make(chan struct{})
	return c
}

// claimRetry follows a rejection, and waits for a running trial. If the new secret is due for
// another trial, it returns that, and the caller must pass it to run.
func (v *Value[T]) claimRetry(ctx context.Context, rejected T) (_ *candidate[T], replaced bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for ctx.Err() == nil {
		c := v.next
		switch {
		case !v.equal(rejected, v.Current()):
			return nil, true
		case c == nil || c.exhausted || time.Now().Before(c.retryAt):
			return nil, false
		case c.running == nil:
			c.running = make(chan struct{})
			return c, false
		}
		running := c.running
		v.mu.Unlock()
		select {
		case <-running:
		case <-ctx.Done():
		}
		v.mu.Lock()
	}
	return nil, false
}

// run makes the trial of a claimed candidate. old is the verdict on the current secret that has
// caused the trial, or nil.
func (v *Value[T]) run(c *candidate[T], trial Attempt[T], old *Verdict) (verdict Verdict, err error) {
	defer func() { // also after a panic, since other requests wait
		v.mu.Lock()
		defer v.mu.Unlock()
		close(c.running)
		c.running = nil
		switch {
		case verdict == Accepted && v.next == c:
			v.current.Store(&c.value)
			v.next = nil
		case verdict == Rejected && v.retryEvery > 0:
			c.failure = err
			if old != nil {
				c.retryAt = time.Now().Add(v.retryEvery)
			}
		case verdict == Rejected:
			c.exhausted = c.failure != nil && old != nil && *old == Rejected
			c.failure = err
		}
	}()
	return trial(c.value)
}

func (v *Value[T]) recordFailure(c *candidate[T], err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	c.failure = err
}

// allowRetry follows a request in which the server has accepted the current secret.
func (v *Value[T]) allowRetry() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.next != nil {
		v.next.exhausted = false
	}
}
