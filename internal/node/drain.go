package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// A drainer disconnects the clients of a server, and later accepts clients again. It closes and
// reopens the listeners of mail clients, for load balancers that only test whether they can connect. LMTP
// listeners stay open and answer 421. Listeners with the protocol sasl also stay open, since the
// mail server on this machine needs them.
type drainer struct {
	server   *Server
	draining atomic.Bool

	ctx  context.Context // the context of Server.Run
	fail context.CancelCauseFunc

	mu     sync.Mutex
	close  func()             // closes the listeners of mail clients; nil: they are closed
	cancel context.CancelFunc // ends the running Drain; nil: none is running
	done   chan struct{}      // closed when the Drain has ended
	ended  bool               // the server is stopping
}

// serveListeners starts to serve the listeners of mail clients that the server has opened.
func (d *drainer) serveListeners(ctx context.Context, fail context.CancelCauseFunc) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ctx = ctx
	d.fail = fail
	var list []listener
	for _, l := range d.server.listeners {
		if l.forMailClients() {
			list = append(list, l)
		}
	}
	d.serve(list)
}

// forMailClients reports whether the protocol is IMAP, or one that is passed through.
func (l listener) forMailClients() bool {
	switch l.Protocol {
	case config.ProtocolLMTP, config.ProtocolSASL, protocolAutoconfig, ProtocolConsole:
		return false
	}
	return true
}

// closeListeners closes the listeners of mail clients for good, and waits until they are closed.
func (d *drainer) closeListeners() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = true
	if d.close != nil {
		d.close()
	}
}

// serve starts to serve listeners of mail clients. d.close stops serving and closes them. The caller
// holds mu.
func (d *drainer) serve(list []listener) {
	ctx, cancel := context.WithCancel(d.ctx)
	var serving sync.WaitGroup
	for _, l := range list {
		serving.Go(func() {
			if err := d.server.serveClients(ctx, l); err != nil {
				d.fail(err)
			}
		})
		d.server.log.Info().Str("protocol", l.Protocol).Str("address", l.Address).Msg("listening")
	}
	d.close = func() {
		cancel()
		serving.Wait()
		d.close = nil
	}
}

// DrainDefaults implements admin.Runner.
func (d *drainer) DrainDefaults() admin.Drain {
	c := d.server.config.Load().Server
	return admin.Drain{Delay: c.DrainDelay, Group: c.DrainGroup, Every: c.DrainEvery}
}

// Drain implements admin.Runner.
func (d *drainer) Drain(ctx context.Context, how admin.Drain, report func(admin.DrainStep)) error {
	return d.drain(ctx, how, report, func() admin.Drain { return how })
}

// beforeStop drains the node within server.drain_on_stop. It takes over a running Drain.
func (d *drainer) beforeStop() {
	limit := d.server.config.Load().Server.DrainOnStop
	if limit == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(d.ctx, limit)
	defer cancel()
	end, _ := ctx.Deadline()
	how := d.DrainDefaults()
	how.Delay = min(how.Delay, limit/2)
	d.mu.Lock()
	d.interrupt(ctx)
	if d.close == nil {
		how.Delay = 0 // load balancers have had their time
	}
	d.mu.Unlock()

	groups := func() admin.Drain {
		nodes := 1
		if d.server.member != nil {
			nodes += drainingPeers(d.server.member.Members())
		}
		left := time.Until(end) * 9 / 10 // the last clients need time to leave
		return pace(how, nodes, d.server.frontends.Open(), left)
	}
	noReport := func(admin.DrainStep) {}
	err := d.drain(ctx, how, noReport, groups)
	if err != nil {
		d.server.log.Warn().Int("clients", d.server.frontends.Open()).Msg("stopping before all clients have left (server.drain_on_stop)")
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

// drain calls groups after the delay, for the size of the groups and the pause between them.
func (d *drainer) drain(ctx context.Context, how admin.Drain, report func(admin.DrainStep), groups func() admin.Drain) error {
	ctx, finish, err := d.start(ctx)
	if err != nil {
		return err
	}
	defer finish()
	log := d.server.log
	log.Info().Dur("delay", how.Delay).Int("group", how.Group).Dur("every", how.Every).Msg("draining")
	d.announce(true)
	report(admin.DrainStep{Phase: admin.DrainDelay, Left: d.server.frontends.Open()})
	if pause.Sleep(ctx, how.Delay) != nil {
		return interrupted(ctx)
	}
	d.refuse()
	how = groups()
	err = d.server.frontends.Drain(ctx, how.Group, how.Every, func(left int) {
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
func (d *drainer) start(ctx context.Context) (_ context.Context, finish func(), err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.ended:
		return nil, nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "drain", Text: "the server is stopping"}
	case d.cancel != nil:
		return nil, nil, &mailbox.Error{Kind: mailbox.InUse, Op: "drain", Text: "this node is already being drained"}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	d.cancel = cancel
	d.done = done
	d.draining.Store(true)
	return ctx, func() {
		cancel()
		d.mu.Lock()
		d.cancel = nil
		d.mu.Unlock()
		close(done)
	}, nil
}

func interrupted(ctx context.Context) error {
	return &mailbox.Error{
		Kind: mailbox.Unavailable,
		Op:   "drain",
		Text: `interrupted: the remaining clients stay, and /readyz answers 503 until "imapd cluster drain --off"`,
		Err:  context.Cause(ctx),
	}
}

// refuse closes the listeners of mail clients, and makes the LMTP server refuse mail.
func (d *drainer) refuse() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.close != nil {
		d.close()
	}
	d.server.lmtp.Drain(true)
}

// interrupt ends the running Drain, and waits for that until ctx ends. The caller holds mu, which
// is free meanwhile.
func (d *drainer) interrupt(ctx context.Context) {
	for d.cancel != nil && ctx.Err() == nil {
		d.cancel()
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
func (d *drainer) Admit(ctx context.Context) error {
	const op = "admit clients"
	d.mu.Lock()
	defer d.mu.Unlock()
	d.interrupt(ctx)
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
	d.server.lmtp.Drain(false)
	if d.draining.Swap(false) {
		d.server.log.Info().Msg("clients are admitted again")
		d.announce(false)
	}
	return nil
}

// reopen opens all listeners of mail clients. If one of them fails, it closes the others and returns an error.
func (d *drainer) reopen(ctx context.Context) (list []listener, err error) {
	var faults []error
	for _, l := range d.server.listeners {
		if !l.forMailClients() {
			continue
		}
		ln, err := listenOn(ctx, l.Listen)
		if err != nil {
			faults = append(faults, listenFault(l.Listen, err))
			continue
		}
		list = append(list, listener{ln, l.Listen})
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
func (d *drainer) announce(draining bool) {
	if d.server.member == nil {
		return
	}
	if err := d.server.member.Drain(draining); err != nil {
		d.server.log.Warn().Err(err).Msg("the other nodes may not know yet whether this node is draining")
	}
}

// Stop implements admin.Runner.
func (d *drainer) Stop() { d.fail(context.Canceled) }

// running implements admin.Runner for the server.
type running struct {
	*drainer
	*keyring
}
