package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/admin/monitor"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/network/cafile"
)

// webhookGroup is the prefix of the names of the durable groups for webhooks.
const webhookGroup = "webhook:"

// An eventStage has the consumers of stored events. They are idle until Node.startGroups.
type eventStage struct {
	*clusterStage
	deferrals deferralState
	runner    *groupRunner
	holder    string // this process's name in the leases of durable groups

	hooks     []*webhook.Hook // in the order of the configuration
	hookNames *webhook.Names  // the names of users and mailboxes, for webhooks and devices
	search    *searchIndex    // nil without an index

	watches    *watches        // report new mail on backends without a client; nil without backends
	deliveries *deliveryEvents // nil without backends

	// These supply hookNames. Both are nil without webhooks, push notifications and Options.Listeners.
	renames       *eventbus.Registration // passes events to hookNames
	upstreamNames *upstreamNames         // the names of users on backends; nil without backends

	groupsStop sync.Once
}

func newEventStage(previous *clusterStage, c *config.Config) (*eventStage, error) {
	hookOptions, err := webhookOptions(c)
	if err != nil {
		return nil, err
	}
	holder := groupHolder(c)
	n := &eventStage{
		clusterStage: previous,
		holder:       holder,
		hookNames:    webhook.NewNames(previous.store),
		search:       previous.newSearchIndex(c),
		runner: newGroupRunner(durable.Options{
			Sources:   previous.store.GroupSources(),
			Node:      holder,
			Bus:       previous.bus,
			Log:       previous.log,
			Lease:     c.Events.Lease,
			Workers:   c.Events.Workers,
			Attempts:  c.Events.Attempts,
			RetryBase: c.Events.RetryBase,
			RetryMax:  c.Events.RetryMax,
		}, c.Store.Kind),
	}
	for i, o := range hookOptions {
		o.Names = n.hookNames
		n.hooks = append(n.hooks, webhook.New(o))
		n.secrets.addWebhook(c.Webhooks[i].Name, i, n.hooks[i])
	}

	needsNames := len(n.hooks) > 0 || n.push != nil || n.ownListeners
	if needsNames {
		n.renames = n.subscribe("webhook names", eventbus.Async, n.hookNames.OnEvents, n.hookNames.Forget)
	}
	if needsNames && n.upstreams != nil {
		n.upstreamNames = openUpstreamNames(c, n.hookNames, n.log)
	}
	if n.upstreams != nil {
		n.deliveries = n.newDeliveryEvents(c)
		n.watches = newWatches(n, c)
		n.hookNames.SetProducer(n.watches)
	}
	return n, nil
}

// startGroups starts the durable groups, the watches, and the notices to devices. It belongs to
// Node, because quota warnings are delivered by its LMTP server.
func (n *Node) startGroups(c *config.Config) error {
	groups, err := n.quotaGroups(c)
	if err != nil {
		return err
	}
	for i, hook := range n.hooks {
		// With a Batch of 1, a failed event makes the receiver get no other event twice.
		groups = append(groups, durable.Group{Name: webhookGroup + c.Webhooks[i].Name, Batch: 1, Handle: hook.Handle})
	}
	if n.push != nil {
		groups = append(groups, n.pushGroup(n.hookNames))
	}
	n.createGroups(groups, c.Events.Lease)

	// Before Serve: the groups would report waiting mail of a watched mailbox a second time.
	if n.watches != nil {
		n.watches.start()
	}
	// After the watches, which the devices of users on backends need.
	if n.push != nil {
		err := n.push.Start()
		if err != nil {
			return atKey("push.apple_certificate", err)
		}
	}

	if n.search != nil { // it needs no createGroups: a new index reads the store, not past events
		groups = append(groups, n.search.group)
	}
	var errs []error
	for _, g := range groups {
		errs = append(errs, n.runner.Serve(g))
	}
	return errors.Join(errs...)
}

// createTimeout limits how long the start of a node waits for createGroups.
const createTimeout = 10 * time.Second

// createGroups asks for the lease of each group. A new group gets only the events after its first
// lease, so no watch or client may begin earlier.
func (n *eventStage) createGroups(groups []durable.Group, lease time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), createTimeout)
	defer cancel()
	sources := n.store.GroupSources()
	for _, g := range groups {
		for _, source := range sources {
			_, _ = source.LeaseGroup(ctx, g.Name, n.holder, lease) // Serve asks again, and logs errors
		}
	}
}

func (n *eventStage) close(ctx context.Context) error {
	err := n.stopGroups(ctx)
	if n.push != nil {
		n.push.Close() // before the backends, on which it checks accounts
	}
	for _, hook := range n.hooks {
		hook.Close()
	}
	if n.renames != nil {
		n.renames.Close()
	}
	// Both accept a nil receiver.
	n.upstreamNames.close()
	n.search.close()
	return err
}

// rememberingNames wraps u, so that webhooks learn the names of users who log in.
func (n *eventStage) rememberingNames(u auth.Upstreams) auth.Upstreams {
	if n.upstreamNames == nil {
		return u
	}
	return namedUsers{u, n.upstreamNames}
}

type namedUsers struct {
	auth.Upstreams
	names *upstreamNames
}

// Verify implements auth.Upstreams.
func (n namedUsers) Verify(ctx context.Context, remote netip.Addr, name string, c auth.Credentials) (auth.Login, error) {
	u, err := n.Upstreams.Verify(ctx, remote, name, c)
	if err == nil {
		n.names.set(u.Account, u.Name)
	}
	return u, err
}

// groupHolder returns the name of this process for the leases of durable groups. The name is unique
// for each process, except with the embedded store, which only one process can open.
func groupHolder(c *config.Config) string {
	name, _ := nodeName(c) // in a cluster, an error has ended the start already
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
		keys, keyErr := w.Keys()
		roots, rootsErr := cafile.Load(w.CAFile)
		faults = append(faults, keyErr, atKey(fmt.Sprintf("webhook[%d].ca_file", i), rootsErr))
		list = append(list, webhook.Options{
			URL:         w.URL,
			Keys:        keys,
			Headers:     httpHeader(w.Headers),
			Timeout:     w.Timeout,
			Wait:        w.WaitForReceiver,
			Connections: c.Events.Workers,
			Roots:       roots,
			RootsFile:   w.CAFile,
			UserAgent:   "Starling/" + ProgramVersion(),
			Kinds:       w.Kinds,
			Users:       w.Wants,
			Describe:    w.Describe,
		})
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
