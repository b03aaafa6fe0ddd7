package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/starling-mail/starling/admin/monitor"
	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/eventbus/durable"
	"github.com/starling-mail/starling/internal/cafile"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/webhook"
)

// webhookGroup begins the names of the durable groups for webhooks.
const webhookGroup = "webhook:"

// events are the durable groups that a node serves.
type events struct {
	runner    *durable.Runner
	hooks     []*webhook.Hook
	upstreams *upstreamNames         // nil without hooks or upstreams
	listening *eventbus.Registration // nil without hooks
	watches   *watches               // nil without upstreams
}

// serveEvents starts to serve the durable groups. Before that, the store must be open, and the node
// must have joined its cluster.
func (n *Node) serveEvents(c *config.Config) error {
	hooks, err := webhookOptions(c)
	if err != nil {
		return err
	}
	o := durable.Options{
		Sources:   n.store.GroupSources(),
		Node:      groupHolder(c),
		Bus:       n.bus,
		Log:       n.log,
		Lease:     c.Events.Lease,
		Workers:   c.Events.Workers,
		Attempts:  c.Events.Attempts,
		RetryBase: c.Events.RetryBase,
		RetryMax:  c.Events.RetryMax,
	}
	n.events = &events{runner: durable.New(o)}
	n.admin.Whole = n.store
	groups, err := n.quotaGroups(c)
	if err != nil {
		return err
	}
	names, listeners := webhook.NewNames(n.store), len(hooks) > 0 || n.admin.Push != nil
	for i, o := range hooks {
		o.Names = names
		hook := webhook.New(o)
		n.events.hooks = append(n.events.hooks, hook)
		groups = append(groups, durable.Group{Name: webhookGroup + c.Webhooks[i].Name, Batch: 1, Handle: hook.Handle})
	}
	if n.admin.Push != nil {
		groups = append(groups, n.pushGroup(names))
	}
	// A new group gets only the events after its first lease, so no watch or client may begin earlier.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for _, g := range groups {
		for _, s := range o.Sources {
			_, _ = s.LeaseGroup(ctx, g.Name, o.Node, o.Lease) // Serve asks again, and logs errors
		}
	}
	if n.upstreams != nil {
		if listeners {
			n.events.upstreams = openUpstreamNames(c, names, n.log)
		}
		names.SetProducer(n.startWatches(c)) // before the groups: they would report waiting mail of a watched mailbox a second time
	}
	if n.admin.Push != nil { // after the watches: devices of users on upstreams need them
		err := n.admin.Push.Start()
		if err != nil {
			return atKey("push.apple_certificate", err)
		}
	}
	if listeners {
		n.events.listening = n.subscribe("webhook names", eventbus.Async, names.OnEvents, names.Forget)
	}
	for _, g := range groups {
		err = errors.Join(err, n.events.runner.Serve(g))
	}
	return err
}

// groupsGrace is the time limit for events that are being handled when the node stops. Unfinished
// events are handled again after the next start, or by another node. So a webhook receiver that
// hangs does not delay the stop.
const groupsGrace = time.Second

// close stops serving the durable groups, so that other nodes can take them over. It may be called
// more than once.
func (e *events) close(ctx context.Context) error {
	if e == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, groupsGrace)
	defer cancel()
	err := e.runner.Close(ctx)
	e.watches.close()
	for _, h := range e.hooks {
		h.Close()
	}
	if e.listening != nil {
		e.listening.Close()
	}
	e.upstreams.close()
	return err
}

// named wraps u, so that webhooks learn the names of users who log in.
func (e *events) named(u auth.Upstreams) auth.Upstreams {
	if e == nil || e.upstreams == nil {
		return u
	}
	return namedUsers{u, e.upstreams}
}

type namedUsers struct {
	auth.Upstreams
	names *upstreamNames
}

// Verify implements auth.Upstreams.
func (n namedUsers) Verify(ctx context.Context, remote netip.Addr, name string, c auth.Credentials) (mailbox.User, error) {
	u, err := n.Upstreams.Verify(ctx, remote, name, c)
	if err == nil {
		n.names.set(u.Account, u.Name)
	}
	return u, err
}

// groupHolder returns the name of this process for the leases of durable groups. The name is unique
// for each process, except with the embedded store, which only one process can open.
func groupHolder(c *config.Config) string {
	name, _ := nodeName(c) // can fail only without a cluster
	name = cmp.Or(name, "node")
	if c.Store.Kind == config.StoreSQLite {
		return name
	}
	return fmt.Sprintf("%s/%08x", name, rand.Uint32())
}

// webhookOptions returns the options of the configured webhooks. The caller must set their field
// Names.
func webhookOptions(c *config.Config) (list []webhook.Options, err error) {
	var faults []error
	for i := range c.Webhooks {
		w := &c.Webhooks[i]
		key, keyErr := w.Key()
		roots, rootsErr := cafile.Load(w.CAFile)
		faults = append(faults, keyErr, atKey(fmt.Sprintf("webhook[%d].ca_file", i), rootsErr))
		headers := make(http.Header)
		for _, h := range w.Headers {
			headers.Add(h.Name, h.Value)
		}
		list = append(list, webhook.Options{URL: w.URL, Key: key, Headers: headers, Timeout: w.Timeout, Wait: w.WaitForReceiver, Connections: c.Events.Workers, Roots: roots,
			RootsFile: w.CAFile, UserAgent: "Starling/" + Version, Kinds: w.Kinds, Users: w.Wants, Describe: w.Describe})
	}
	return list, errors.Join(faults...)
}

// groupStates returns a function that reads the states of the durable groups for the metrics. If a
// database does not answer in time, the function returns the last known states of its groups.
func groupStates(sources []mailstore.GroupSource, timeout time.Duration) func() []monitor.Group {
	var mu sync.Mutex
	last := make([][]mailstore.Group, len(sources))
	return func() (all []monitor.Group) {
		mu.Lock()
		defer mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		for i, source := range sources {
			if list, err := source.GroupList(ctx); err == nil {
				last[i] = list
			}
			for _, g := range last[i] {
				all = append(all, monitor.Group{Shard: source.Name, Group: g})
			}
		}
		return all
	}
}
