// Package passwordprobe decides when a node sends made-up credentials to a service, to learn whether
// the service checks passwords at all. Only their acceptance proves anything. Services ban clients
// after a few refusals, so probes are rare.
package passwordprobe

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/frontend/admission"
)

const (
	// Interval is how long the result of a probe counts, except for Prober.RefusalLife.
	Interval = 10 * time.Minute
	// maxFailures within Interval is one less than fail2ban's default of maxretry.
	maxFailures = 4
	// retryAfter is the pause between the probes of a refused subject. It bounds the time to recover.
	retryAfter = 5 * time.Second
	// maxAccepted limits the accepted probes that are remembered, since clients choose the names.
	maxAccepted = 1000
)

// ErrUnchecked means that the service has accepted a probe.
var ErrUnchecked = errors.New("made-up credentials are accepted too, so nobody checks the password")

// Client returns a client address for a probe. No real client has it (RFC 5737). It varies, because
// Dovecot delays an address longer after each refusal, until probes would time out.
func Client() netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, 1 + mathrand.N[byte](254)}) }

// Name returns a user name that nobody has. The domain may be empty.
func Name(domain string) string {
	const randomLetters = 12
	name := "starling-probe-" + strings.ToLower(rand.Text()[:randomLetters])
	if domain == "" {
		return name
	}
	return name + "@" + domain
}

// A Login is a login that the service has accepted.
type Login struct {
	// Class is shared by the logins that need no probe after one was refused.
	Class string
	// Subject is the user or domain that the probe names. Its acceptance affects no other subject.
	Subject string
}

// A Result is the outcome of a probe.
type Result int

// The results.
const (
	Inconclusive Result = iota // such as a timeout or a temporary error
	Refused                    // the service has called the credentials wrong
	Accepted
)

// A Probe sends made-up credentials. It must have a timeout.
type Probe func(context.Context) Result

// A Prober schedules the probes of one service. The zero value is ready for any number of goroutines.
//
// Invariant: one probe runs at a time, and at most maxFailures fail within any Interval.
// Inconclusive probes are failures too, because the service may have counted them.
type Prober struct {
	// RefusalLife is how long a class is not probed after a refusal. 0 means Interval.
	RefusalLife time.Duration

	mu        sync.Mutex
	running   chan struct{} // closed at the end of the probe; nil if none runs
	failures  []time.Time   // within Interval
	pauses    []pause
	accepted  lru.Map[Login, proof]
	skippedAt time.Time // when a login last passed because of maxFailures
}

// A pause is a time in which a class needs no probe.
type pause struct {
	class string
	until time.Time
}

// A proof is an accepted probe. Once expired it refuses no login, but still exempts its subject
// from pauses.
type proof struct {
	acceptedAt time.Time
	probedAt   time.Time // later than acceptedAt after an inconclusive probe
}

// valid returns false if p is nil or has expired.
func (p *proof) valid() bool { return p != nil && time.Since(p.acceptedAt) < Interval }

// An action is the next step of a login.
type action int

const (
	admit action = iota
	refuse
	await
	send
)

// Check returns nil if a login stands, and calls probe if that is due. The error is ErrUnchecked, or
// that of ctx.
func (p *Prober) Check(ctx context.Context, l Login, probe Probe) error {
	for {
		next, running := p.decide(l)
		switch next {
		case admit:
			return nil
		case refuse:
			return ErrUnchecked
		}
		admission.Release(ctx) // services delay their refusals
		if next == send {
			return p.run(ctx, l, probe)
		}
		select {
		case <-running:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// decide returns the next step, and for await the end of the running probe. After send, the caller
// must call run.
func (p *Prober) decide(l Login) (action, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures = slices.DeleteFunc(p.failures, func(at time.Time) bool { return time.Since(at) >= Interval })
	p.pauses = slices.DeleteFunc(p.pauses, func(e pause) bool { return time.Until(e.until) <= 0 })
	paused := slices.ContainsFunc(p.pauses, func(e pause) bool { return e.class == l.Class })
	earlier := p.accepted.Get(l)
	switch {
	case earlier == nil && paused:
		return admit, nil
	case earlier.valid() && time.Since(earlier.probedAt) < retryAfter:
		return refuse, nil
	case p.running != nil:
		return await, p.running
	case len(p.failures) < maxFailures:
		p.running = make(chan struct{})
		return send, nil
	case earlier.valid():
		return refuse, nil
	}
	p.skippedAt = time.Now()
	return admit, nil
}

// run sends a probe, and records its result.
func (p *Prober) run(ctx context.Context, l Login, probe Probe) error {
	defer p.wakeWaiters()
	// Otherwise a client could turn the probes off by hanging up.
	result := probe(context.WithoutCancel(ctx))

	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if result == Accepted {
		*p.accepted.Limited(l, maxAccepted) = proof{acceptedAt: now, probedAt: now}
		return ErrUnchecked
	}
	p.failures = append(p.failures, now)
	earlier := p.accepted.Get(l)
	switch {
	case result == Refused:
		p.pauseClass(l, cmp.Or(p.RefusalLife, Interval))
	case earlier.valid():
		earlier.probedAt = now
		return ErrUnchecked
	case !p.hasProof(l.Class): // otherwise one broken connection would admit all other subjects
		p.pauseClass(l, Interval)
	}
	return nil
}

// hasProof reports whether any subject of a class has a valid proof. p.mu is held.
func (p *Prober) hasProof(class string) bool {
	for l, proof := range p.accepted.All() {
		if l.Class == class && proof.valid() {
			return true
		}
	}
	return false
}

// pauseClass suspends the probes for the class of a login whose probe has failed. p.mu is held.
func (p *Prober) pauseClass(l Login, length time.Duration) {
	p.pauses = append(p.pauses, pause{class: l.Class, until: time.Now().Add(length)})
	if p.accepted.Get(l) == nil {
		return
	}
	// The service was repaired. A new probe for each subject would exceed maxFailures.
	for other := range p.accepted.All() {
		if other.Class == l.Class {
			p.accepted.Remove(other)
		}
	}
}

func (p *Prober) wakeWaiters() {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.running)
	p.running = nil
}

// A Report has the findings about a service within the last Interval.
type Report struct {
	Unchecked []string // the subjects of accepted probes; one may occur twice
	Skipped   bool     // logins have passed without a probe, because of the limit on failures
}

// Report returns the present findings.
func (p *Prober) Report() Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := Report{Skipped: time.Since(p.skippedAt) < Interval}
	for l, proof := range p.accepted.All() {
		if proof.valid() {
			r.Unchecked = append(r.Unchecked, l.Subject)
		}
	}
	return r
}
