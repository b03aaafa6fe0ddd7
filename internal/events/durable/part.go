package durable

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

// A part serves a group for one source of events, on this node. It waits for the lease, handles
// events while it has the lease, and then waits again.
type part struct {
	*Runner
	group    Group
	source   mailstore.GroupSource
	counters counters
	log      zerolog.Logger
	lines    loglimit.Lines
	// hurry holds an item if there may be new events. While the part does not have the lease, only
	// events of this node count.
	hurry chan struct{}
}

func newPart(r *Runner, g Group, s mailstore.GroupSource) *part {
	c := r.o.Log.With().Str("group", g.Name)
	if s.Name != "" {
		c = c.Str("source", s.Name)
	}
	return &part{Runner: r, group: g, source: s, log: c.Logger(), hurry: make(chan struct{}, 1)}
}

// run serves the part until the Runner is closed.
func (p *part) run() {
	for {
		lease, asked := p.await()
		if lease == nil {
			return
		}
		t := newLeaseTerm(p, lease)
		t.run(asked)
		rest := p.o.shortPause()
		if context.Cause(t.ctx) == errYielded {
			rest = p.o.Lease / 2 // the other nodes ask meanwhile
		}
		if pause.Sleep(p.stopping, rest) != nil {
			return
		}
	}
}

// shortPause is the pause before a failed call of the store is repeated. It is also the shortest
// time between two requests for a lease.
func (o *Options) shortPause() time.Duration { return o.Lease / 30 }

// await waits for the lease. It returns the lease and the time at which it asked for it. If the
// Runner is closed first, the lease is nil.
//
// await asks for the lease three times in the duration of a lease, and whenever this node has
// published events. So if the previous holder has released the lease, these events are handled
// immediately.
func (p *part) await() (lease *mailstore.Lease, asked time.Time) {
	unlisten, _ := p.listen(eventbus.Local)
	defer unlisten()
	for p.stopping.Err() == nil {
		asked = time.Now()
		// This call must not get the context p.stopping. If that context ended during the call, the
		// store could grant the lease without this node knowing.
		lease, err := p.source.LeaseGroup(p.ctx, p.group.Name, p.o.Node, p.o.Lease)
		if err != nil {
			p.warn(err, "cannot ask for a group's lease; trying again")
		}
		if lease != nil {
			return lease, asked
		}
		if pause.Sleep(p.stopping, p.o.shortPause()) != nil {
			break
		}
		select {
		case <-p.hurry:
		case <-time.After(p.o.Lease/3 - p.o.shortPause()):
		case <-p.stopping.Done():
		}
	}
	return nil, asked
}

// listen makes the bus signal p.hurry when there are events of a scope, until the function unlisten is
// called. The channel announced comes from eventbus.Registration.Announced.
func (p *part) listen(s eventbus.Scope) (unlisten func(), announced <-chan struct{}) {
	if p.o.Bus == nil {
		return func() {}, nil
	}
	r := p.o.Bus.Listen(&eventbus.Listener{
		Name: "durable group " + p.group.Name, Scope: s, Delivery: eventbus.Sync,
		Handle: func([]mailbox.Event) error {
			pause.Wake(p.hurry)
			return nil
		},
		Lost: func() { pause.Wake(p.hurry) },
	})
	return r.Close, r.Announced()
}

// warn logs an error, unless the log had a line with this message a moment ago.
func (p *part) warn(err error, message string) {
	if ok, more := p.lines.Due(message); ok {
		p.log.Warn().Err(err).Int("and_before", more).Msg(message)
	}
}
