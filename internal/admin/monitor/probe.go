package monitor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// errSilent is the result of a probe without an answer in time.
var errSilent = errors.New("no answer in time")

// errTolerated marks a failure of the check that probe.tolerates has accepted.
var errTolerated = errors.New("the node stays ready for the users of its backends")

// toleratedWait limits the wait for a check after such a failure. Load balancers would not wait for a
// store that still hangs.
const toleratedWait = 250 * time.Millisecond

// A probe runs a check on behalf of many callers. Only one call runs at a time, and its answer is
// reused for the duration life. If the check never returns, it occupies one goroutine, and each
// caller waits until the timeout.
type probe struct {
	check         func(context.Context) error
	tolerates     func(context.Context) bool // judges a failure of check; may be nil
	timeout, life time.Duration
	ctx           context.Context // ends at close
	cancel        context.CancelFunc

	mu      sync.Mutex
	running *answer // nil: none
	last    *answer // nil: none yet
}

// An answer is the result of one call of a probe's function. The call may still be running.
type answer struct {
	done chan struct{} // closed when the other fields are set
	at   time.Time
	err  error
}

func newProbe(check func(context.Context) error, timeout, life time.Duration) *probe {
	p := &probe{check: check, timeout: timeout, life: life}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// close cancels the running call, and waits until the call has ended or ctx ends.
func (p *probe) close(ctx context.Context) error {
	p.cancel()
	p.mu.Lock()
	running := p.running
	p.mu.Unlock()
	if running == nil {
		return nil
	}
	select {
	case <-running.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// ask returns the error of the probe's function, or errSilent if the function does not return
// before the timeout. A tolerated failure stays the answer until there is a newer one.
func (p *probe) ask(ctx context.Context) error {
	a := p.current()
	wait := p.timeout
	withoutAnswer := errSilent
	if err := p.lastError(); errors.Is(err, errTolerated) {
		wait = min(wait, toleratedWait)
		withoutAnswer = err
	}
	select {
	case <-a.done:
		return a.err
	case <-time.After(wait):
		return withoutAnswer
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *probe) lastError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == nil {
		return nil
	}
	return p.last.err
}

// current returns the answer of the running call, if there is one. Otherwise it returns the last
// answer if that is still valid, or else starts a new call.
func (p *probe) current() *answer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running != nil {
		return p.running
	}
	if p.last != nil && time.Since(p.last.at) < p.life {
		return p.last
	}
	a := &answer{done: make(chan struct{})}
	p.running = a
	go func() {
		ctx, cancel := context.WithTimeout(p.ctx, p.timeout)
		defer cancel()
		err := p.check(ctx)
		if err != nil && p.tolerates != nil && p.tolerates(p.ctx) {
			err = fmt.Errorf("%w; %w", err, errTolerated)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		a.at = time.Now()
		a.err = err
		p.last = a
		p.running = nil
		close(a.done)
	}()
	return a
}
