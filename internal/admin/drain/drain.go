// Package drain takes a node out of service slowly, so that its clients move to the other nodes.
package drain

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/mailbox"
)

// Options are the parts of a node that a Drainer uses.
type Options struct {
	Config    func() *config.Config // the configuration in effect
	Frontends *frontend.Set
	Member    *cluster.Node // nil without a cluster
	Log       zerolog.Logger

	// Listen opens a listener again.
	Listen func(context.Context, config.Listen) (net.Listener, error)
	// Serve accepts clients until its context ends, and then closes the listener.
	Serve func(context.Context, Listener) error
	// RefuseMail says whether LMTP answers 421.
	RefuseMail func(refuse bool)
	// UnsentEvents counts the changes on backends that webhooks have not got yet.
	UnsentEvents func(context.Context) (waiting, dead int64, err error)
}

// A Listener is an open listener for mail clients, with its settings.
type Listener struct {
	net.Listener
	config.Listen
}

// A Drainer disconnects the clients of a server, and later accepts clients again. It closes and
// reopens the listeners of mail clients, for load balancers that only test whether they can connect. LMTP
// listeners stay open and answer 421. Listeners with the protocol sasl also stay open, since the
// mail server on this machine needs them.
type Drainer struct {
	o        Options
	draining atomic.Bool

	// Set by ServeListeners.
	ctx  context.Context
	fail context.CancelCauseFunc

	mu        sync.Mutex
	listeners []Listener              // the latest that were served; closed ones still give their addresses
	close     func()                  // closes the listeners of mail clients; nil: they are closed
	cancel    context.CancelCauseFunc // ends the running Drain; nil: none is running
	done      chan struct{}           // closed when the Drain has ended
	ended     bool                    // the server is stopping
}

// New returns a Drainer. ServeListeners must precede the first drain.
func New(o Options) *Drainer { return &Drainer{o: o} }

// Draining reports whether a drain has begun, and clients were not admitted again since.
func (d *Drainer) Draining() bool { return d.draining.Load() }

// ServeListeners starts to serve the listeners of mail clients that the server has opened. ctx lasts
// as long as the server runs, and fail stops the server.
func (d *Drainer) ServeListeners(ctx context.Context, list []Listener, fail context.CancelCauseFunc) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ctx = ctx
	d.fail = fail
	d.serve(list)
}

// Listeners returns the open listeners of mail clients. The Drainer still owns them.
func (d *Drainer) Listeners() []Listener {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.close == nil {
		return nil
	}
	return d.listeners
}

// CloseListeners closes the listeners of mail clients for good, and waits until they are closed.
func (d *Drainer) CloseListeners() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = true
	if d.close != nil {
		d.close()
	}
}

// serve starts to serve listeners of mail clients. d.close stops serving and closes them. The caller
// holds mu.
func (d *Drainer) serve(list []Listener) {
	d.listeners = list
	ctx, cancel := context.WithCancel(d.ctx)
	var serving sync.WaitGroup
	for _, l := range list {
		serving.Go(func() {
			if err := d.o.Serve(ctx, l); err != nil {
				d.fail(err)
			}
		})
		d.o.Log.Info().Str("protocol", l.Protocol).Str("address", l.Address).Msg("listening")
	}
	d.close = func() {
		cancel()
		serving.Wait()
		d.close = nil
	}
}

// DrainDefaults implements admin.Runner.
func (d *Drainer) DrainDefaults() admin.Drain {
	c := d.o.Config().Server
	return admin.Drain{Delay: c.DrainDelay, Group: c.DrainGroup, Every: c.DrainEvery}
}

// Drain implements admin.Runner.
func (d *Drainer) Drain(ctx context.Context, how admin.Drain, report func(admin.DrainStep)) error {
	return d.drain(ctx, how, report, func() admin.Drain { return how })
}

// BeforeStop drains the node within server.drain_on_stop. It takes over a running Drain.
func (d *Drainer) BeforeStop() {
	limit := d.o.Config().Server.DrainOnStop
	if limit == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(d.ctx, limit)
	defer cancel()
	end, _ := ctx.Deadline()
	how := d.DrainDefaults()
	how.Delay = min(how.Delay, limit/2)
	d.mu.Lock()
	d.interrupt(ctx, nil)
	if d.close == nil {
		how.Delay = 0 // load balancers have had their time
	}
	d.mu.Unlock()

	groups := func() admin.Drain {
		nodes := 1
		if d.o.Member != nil {
			nodes += drainingPeers(d.o.Member.Members())
		}
		left := time.Until(end) * 9 / 10 // the last clients need time to leave
		return pace(how, nodes, d.o.Frontends.Open(), left)
	}
	noReport := func(admin.DrainStep) {}
	err := d.drain(ctx, how, noReport, groups)
	if err != nil {
		d.o.Log.Warn().Int("clients", d.o.Frontends.Open()).Msg("stopping before all clients have left (server.drain_on_stop)")
	}
}

func drainingPeers(members []cluster.Member) int {
	count := 0
	for _, m := range members {
		if m.Draining && !m.Self {
			count++
		}
	}
	return count
}

// pace returns the groups of one of several draining nodes, which together keep the rate of how,
// unless the clients need a higher rate to leave in time. The groups are small, so that those of
// several nodes do not add up to a burst.
func pace(how admin.Drain, nodes, clients int, left time.Duration) admin.Drain {
	const groupInterval = 50 * time.Millisecond
	atConfiguredRate := how.Every * time.Duration(nodes) / time.Duration(how.Group)
	toLeaveInTime := left / time.Duration(clients+1)
	perClient := min(atConfiguredRate, toLeaveInTime)
	perClient = max(perClient, time.Microsecond)
	group := int(groupInterval/perClient) + 1
	return admin.Drain{Group: group, Every: time.Duration(group) * perClient}
}

func (d *Drainer) drain(ctx context.Context, how admin.Drain, report func(admin.DrainStep), groups func() admin.Drain) error {
	ctx, finish, err := d.start(ctx)
	if err != nil {
		return err
	}
	defer finish()
	return d.disconnect(ctx, how, report, groups)
}

// disconnect calls groups after the delay, for the size of the groups and the pause between them.
func (d *Drainer) disconnect(ctx context.Context, how admin.Drain, report func(admin.DrainStep), groups func() admin.Drain) error {
	log := d.o.Log
	log.Info().Dur("delay", how.Delay).Int("group", how.Group).Dur("every", how.Every).Msg("draining")
	d.announce(true)
	report(admin.DrainStep{Phase: admin.DrainDelay, Left: d.o.Frontends.Open()})
	if pause.Sleep(ctx, how.Delay) != nil {
		return interrupted(ctx)
	}
	d.refuse()
	how = groups()
	err := d.o.Frontends.Drain(ctx, how.Group, how.Every, func(left int) {
		report(admin.DrainStep{Phase: admin.DrainBye, Left: left})
	})
	if err != nil {
		return interrupted(ctx)
	}
	log.Info().Msg("drained")
	report(admin.DrainStep{Phase: admin.Drained})
	return nil
}

// start records that a Drain is running. The caller must call finish at the end of the Drain.
func (d *Drainer) start(ctx context.Context) (_ context.Context, finish func(), err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.ended:
		return nil, nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "drain", Text: "the server is stopping"}
	case d.cancel != nil:
		return nil, nil, &mailbox.Error{Kind: mailbox.InUse, Op: "drain", Text: "this node is already being drained"}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	d.cancel = cancel
	d.done = done
	d.draining.Store(true)
	return ctx, func() {
		cancel(nil)
		d.mu.Lock()
		d.cancel = nil
		d.mu.Unlock()
		close(done)
	}, nil
}

// errAdmitted is the cause with which Admit ends a running drain.
var errAdmitted = &mailbox.Error{Kind: mailbox.Unavailable, Op: "drain", Text: `interrupted: "imapd cluster drain --off" has admitted clients again`}

func interrupted(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), errAdmitted) {
		return errAdmitted
	}
	return &mailbox.Error{
		Kind: mailbox.Unavailable,
		Op:   "drain",
		Text: `interrupted: the remaining clients stay, and /readyz answers 503 until "imapd cluster drain --off"`,
		Err:  context.Cause(ctx),
	}
}

// refuse closes the listeners of mail clients, and makes the LMTP server refuse mail.
func (d *Drainer) refuse() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.close != nil {
		d.close()
	}
	d.o.RefuseMail(true)
}

// interrupt ends the running Drain, and waits for that until ctx ends. The caller holds mu, which
// is free meanwhile.
func (d *Drainer) interrupt(ctx context.Context, cause error) {
	for d.cancel != nil && ctx.Err() == nil {
		d.cancel(cause)
		done := d.done
		d.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
		d.mu.Lock()
	}
}

// Admit implements admin.Runner.
func (d *Drainer) Admit(ctx context.Context) error {
	const op = "admit clients"
	d.mu.Lock()
	defer d.mu.Unlock()
	d.interrupt(ctx, errAdmitted)
	if d.cancel != nil {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: context.Cause(ctx)}
	}
	if d.ended {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Text: "the server is stopping"}
	}
	if d.close == nil {
		list, err := d.reopen(ctx)
		if err != nil {
			return &mailbox.Error{
				Kind: mailbox.Unavailable,
				Op:   op,
				Text: "cannot listen on all addresses: " + err.Error(),
				Err:  err,
			}
		}
		d.serve(list)
	}
	d.o.RefuseMail(false)
	if d.draining.Swap(false) {
		d.o.Log.Info().Msg("clients are admitted again")
		d.announce(false)
	}
	return nil
}

// reopen opens all listeners of mail clients. If one of them fails, it closes the others and returns an error.
func (d *Drainer) reopen(ctx context.Context) (list []Listener, err error) {
	var faults []error
	for _, l := range d.listeners {
		ln, err := d.o.Listen(ctx, l.Listen)
		if err != nil {
			faults = append(faults, err)
			continue
		}
		list = append(list, Listener{ln, l.Listen})
	}
	if len(faults) > 0 {
		for _, l := range list {
			faults = append(faults, l.Listener.Close())
		}
		return nil, errors.Join(faults...)
	}
	return list, nil
}

// announce tells the cluster whether this node is draining.
func (d *Drainer) announce(draining bool) {
	if d.o.Member == nil {
		return
	}
	if err := d.o.Member.Drain(draining); err != nil {
		d.o.Log.Warn().Err(err).Msg("the other nodes may not know yet whether this node is draining")
	}
}

// Leave implements admin.Runner. Admit interrupts it in each phase.
func (d *Drainer) Leave(ctx context.Context, how admin.Drain, report func(admin.DrainStep)) error {
	ctx, finish, err := d.start(ctx)
	if err != nil {
		return err
	}
	defer finish()
	err = d.disconnect(ctx, how, report, func() admin.Drain { return how })
	if err != nil {
		return err
	}
	err = d.awaitEvents(ctx, func(events int64) { report(admin.DrainStep{Phase: admin.DrainEvents, Events: events}) })
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil {
		return interrupted(ctx)
	}
	d.ended = true
	d.fail(context.Canceled)
	return nil
}

const (
	// eventsWait limits how long a node that leaves waits for its webhooks.
	eventsWait = time.Minute
	eventsPoll = 250 * time.Millisecond
)

// awaitEvents waits until webhooks have got the changes on backends, or for eventsWait. It reports each
// change of their number, which includes dead letters.
func (d *Drainer) awaitEvents(ctx context.Context, report func(events int64)) error {
	began := time.Now()
	var reported int64
	for {
		if err := pause.Sleep(ctx, eventsPoll); err != nil { // also for the recorder's last events
			return interrupted(ctx)
		}
		waiting, dead, err := d.o.UnsentEvents(ctx)
		if err != nil {
			return err
		}
		if count := waiting + dead; count != reported {
			reported = count
			report(count)
		}
		if waiting == 0 || time.Since(began) >= eventsWait {
			return nil
		}
	}
}
