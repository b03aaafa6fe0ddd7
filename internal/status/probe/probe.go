package probe

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
)

// Options configure a probe. All times must be positive, except Interval.
type Options struct {
	Nodes          []Node // two or more
	User, Password string // the same on all nodes

	// Mailbox is created for the probe and deleted after it; an existing mailbox is refused. If
	// Mailbox is empty, the probe chooses a name, and deletes mailboxes left by dead probes.
	Mailbox string

	Count      int           // rounds, in each of which every node makes changes that all others must report; 0: until ctx ends
	Interval   time.Duration // from the end of a round to the next
	Timeout    time.Duration // time limit for connecting, and for each answer of a server
	Wait       time.Duration // how long to wait for a change, which is then Missing
	MaxLatency time.Duration // a change reported later is Late
	Poll       time.Duration // interval for polling a server without IDLE
	// Retry is the longest pause after a failed round, unless Interval is longer. The pause is 1 s
	// after the first failure, and doubles with each further one.
	Retry time.Duration
	// Keep is the longest pause during which the connections stay open and the mailbox stays.
	// Before a longer pause, the probe closes the connections and deletes the mailbox, because
	// servers close connections that are silent for long.
	Keep time.Duration
	// Abandoned is the age at which other probes delete a probe's mailbox, because they assume that
	// its probe is dead. A running probe changes to a new mailbox after a quarter of this time. So
	// a round must be shorter than the other three quarters.
	Abandoned time.Duration

	TLS *tls.Config // nil: the system's authorities, and the nodes' own names

	// These functions may be nil. Run calls Each with each new sample, Fault with the reason of a
	// failed round, and Round after each round. Run waits until they return.
	Each  func(Sample)
	Fault func(error)
	Round func()
}

// DefaultOptions returns Options without nodes and user.
func DefaultOptions() Options {
	return Options{
		Count: 5, Interval: time.Second, Timeout: 10 * time.Second,
		Wait: 10 * time.Second, MaxLatency: 5 * time.Second, Poll: time.Second,
		Retry: 10 * time.Second, Keep: 5 * time.Minute, Abandoned: time.Hour,
	}
}

// Run probes until all rounds are done or ctx ends. A round fails if a node is unreachable, goes
// away or refuses a command; the other nodes are still measured, and the node is tried again in the
// next round. The report has the measurements and the failures.
//
// Run returns an error if nothing was measured, or if a server refuses at the first contact and
// would refuse again, as with a wrong password. It removes everything that it has created on the
// servers, or the error says what is left.
func Run(ctx context.Context, o Options) (Report, error) {
	if len(o.Nodes) < 2 {
		return Report{}, errors.New("a probe needs two nodes")
	}
	p := &prober{
		o:      o,
		conns:  make([]*conn, len(o.Nodes)),
		met:    make([]bool, len(o.Nodes)),
		faults: faults{[]Fault{}}, // not null in JSON
	}
	err := p.run(ctx)
	if err == nil && len(p.samples.list) == 0 {
		if ctx.Err() != nil {
			err = fmt.Errorf("ended before anything was measured: %w", context.Cause(ctx))
		} else {
			err = fmt.Errorf("nothing was measured: %w", p.last)
		}
	}
	// Clean up even if ctx has ended.
	err = errors.Join(err, p.close(context.WithoutCancel(ctx)))
	return Report{Rounds: p.rounds, Failed: p.failed, Figures: p.samples.figures(), Faults: p.faults.list}, err
}

// run runs rounds. The end of ctx is no error.
func (p *prober) run(ctx context.Context) error {
	delay := p.o.Interval
	failures := 0 // in a row
	for p.o.Count == 0 || p.rounds+p.failed < p.o.Count {
		if p.rounds+p.failed > 0 {
			if delay > p.o.Keep {
				if err := p.close(ctx); err != nil {
					p.fault(err)
				}
			}
			if pause.Sleep(ctx, delay) != nil {
				return nil
			}
		}
		whole, err := p.round(ctx)
		switch {
		case ctx.Err() != nil: // cancelling ctx also makes the round fail
			return nil
		case err != nil:
			return err
		case whole:
			p.rounds++
			failures = 0
			delay = p.o.Interval
		default:
			p.failed++
			failures++
			delay = max(p.o.Interval, backoff.Delay(time.Second, p.o.Retry, failures))
		}
		if p.o.Round != nil {
			p.o.Round()
		}
	}
	return nil
}
