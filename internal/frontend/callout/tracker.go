package callout

import (
	"context"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

const (
	// maxServers limits the servers with callouts, since a lookup can name any number.
	maxServers = 100
	// maxWait is far below the time that an MTA waits for the reply to RCPT.
	maxWait = 30 * time.Second
)

// A Tracker has one node's callouts. The zero value is ready for use from any number of goroutines, but
// reaches no Verdict until SetStore.
type Tracker struct {
	// stepping is held from a step until the Store has its verdict. Readers do not take it, so the Store
	// may be one of them.
	stepping sync.Mutex

	mu      sync.Mutex
	store   Store // changed with both locks
	servers lru.Map[string, state]
	running map[string]chan struct{} // by server; closed by End
}

// SetStore sets the Store for verdicts.
func (t *Tracker) SetStore(store Store) {
	t.stepping.Lock()
	defer t.stepping.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.store = store
}

// Request makes a callout of a server due, Interval after the last one.
func (t *Tracker) Request(server string) { t.apply(server, requested{Interval}) }

// RequestSoon is Request with a shorter interval, for the first refusal of a known recipient.
func (t *Tracker) RequestSoon(server string) { t.apply(server, requested{shortInterval}) }

// Returned makes a callout due at once, because an administrator has put the server back into use.
func (t *Tracker) Returned(server string) { t.apply(server, returned{}) }

// UserRefused reports that a server has refused the mail or the login of a user for whom it should work.
// During a Verdict, that is a reason to avoid the server.
func (t *Tracker) UserRefused(server string) { t.apply(server, userRefused{}) }

// Delivered reports that a server has accepted a message. That ends its Verdict.
func (t *Tracker) Delivered(server string) { t.apply(server, delivered{}) }

// Begin returns the servers whose callouts are due. The caller must call End for each.
func (t *Tracker) Begin() (due []string) {
	for server := range t.states() {
		act := t.apply(server, tick{})
		if act == runCallout {
			due = append(due, server)
		}
	}
	return due
}

// End takes the result of a callout, and reports whether it has begun a Verdict.
func (t *Tracker) End(server string, r Result) (began bool) {
	act := t.apply(server, ended{r})
	t.mu.Lock()
	defer t.mu.Unlock()
	if running := t.running[server]; running != nil {
		close(running)
		delete(t.running, server)
	}
	return act == beginVerdict
}

// Await waits for the end of a server's running callout, but no longer than an MTA would.
func (t *Tracker) Await(ctx context.Context, server string) {
	t.mu.Lock()
	running := t.running[server]
	t.mu.Unlock()
	if running == nil {
		return
	}
	select {
	case <-running:
	case <-time.After(maxWait):
	case <-ctx.Done():
	}
}

// apply takes a step, and gives the Store its verdict.
func (t *Tracker) apply(server string, e event) action {
	if server == ThisNode { // it has no verdicts, so its callers need not wait for the Store
		_, act := t.advance(server, e)
		return act
	}
	t.stepping.Lock()
	defer t.stepping.Unlock()
	s, act := t.advance(server, e)
	switch {
	case t.store == nil:
	case act == beginVerdict:
		t.store.BeginRefusal(server, Verdict{Recipients: s.outage.Missing, Reply: s.outage.Err.Error()})
	case act == endVerdict:
		t.store.EndRefusal(server)
	}
	return act
}

// advance takes a step, and keeps the new state.
func (t *Tracker) advance(server string, e event) (state, action) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, stored := t.load(server)
	s, act := step(s, stored, e, time.Now())
	_, isDelivery := e.(delivered)
	if !isDelivery || t.servers.Get(server) != nil { // healthy servers must not displace the others
		*t.servers.Limited(server, maxServers) = s
	}
	if act == runCallout && t.running[server] == nil {
		if t.running == nil {
			t.running = make(map[string]chan struct{})
		}
		t.running[server] = make(chan struct{})
	}
	return s, act
}

// load returns the inputs of a step. t.mu is held.
func (t *Tracker) load(server string) (state, Record) {
	var stored Record
	if t.store != nil && server != ThisNode {
		stored = t.store.Refusal(server)
	}
	if s := t.servers.Get(server); s != nil {
		return *s, stored
	}
	return state{decided: stored.At}, stored
}

// states returns a copy of all states, by server.
func (t *Tracker) states() map[string]state {
	t.mu.Lock()
	defer t.mu.Unlock()
	states := make(map[string]state)
	for server, s := range t.servers.All() {
		states[server] = *s
	}
	return states
}

// Status returns the conclusions about a server.
func (t *Tracker) Status(server string) Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, stored := t.load(server)
	return s.status(stored, time.Now())
}

// Failures returns the last Failure of each server, if it is recent and no success has followed.
func (t *Tracker) Failures() (list []Failure) {
	for _, s := range t.states() {
		if time.Since(s.failure.At) < failureLife {
			list = append(list, s.failure)
		}
	}
	return list
}

// LastRecovery returns when a server has last passed a callout after a failure, or a Verdict has ended.
func (t *Tracker) LastRecovery() (last time.Time) {
	for _, s := range t.states() {
		if s.recovered.After(last) {
			last = s.recovered
		}
	}
	return last
}
