package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/routed"
)

const (
	// groupsGrace is the time limit for events that are being handled when their group stops.
	// Unfinished events are handled again after the next start, or by another node.
	groupsGrace = time.Second
	// lastWebhooksTime limits how long a stopping proxy sends webhooks after its last client has gone.
	lastWebhooksTime = 3 * time.Second
	lastWebhooksPoll = 20 * time.Millisecond
)

// A groupRunner serves the durable groups with two runners, because a shutdown stops them at
// different times.
type groupRunner struct {
	shared *durable.Runner // for PostgreSQL, where other nodes can take over
	local  *durable.Runner // for the databases in data_dir, which no other node can read

	sharedSources []mailstore.GroupSource
	localSources  []mailstore.GroupSource
	handedOver    sync.Once
}

func newGroupRunner(o durable.Options, storeKind string) *groupRunner {
	r := new(groupRunner)
	for _, source := range o.Sources {
		if storeKind == config.StorePostgres && source.Name != routed.UpstreamSource {
			r.sharedSources = append(r.sharedSources, source)
		} else {
			r.localSources = append(r.localSources, source)
		}
	}
	o.Sources = r.sharedSources
	r.shared = durable.New(o)
	o.Sources = r.localSources
	r.local = durable.New(o)
	return r
}

// Serve is durable.Runner.Serve for all sources.
func (r *groupRunner) Serve(g durable.Group) error {
	switch {
	case len(r.sharedSources) == 0:
		return r.local.Serve(g)
	case len(r.localSources) == 0, g.Lead != nil: // a local lease would make every node the leader
		return r.shared.Serve(g)
	}
	return errors.Join(r.shared.Serve(g), r.local.Serve(g))
}

// Stats is durable.Runner.Stats for all sources.
func (r *groupRunner) Stats() []durable.Stats {
	return slices.Concat(r.shared.Stats(), r.local.Stats())
}

// handOver leaves the groups in PostgreSQL to the other nodes. Later calls do nothing.
func (r *groupRunner) handOver(ctx context.Context) (err error) {
	r.handedOver.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, groupsGrace)
		defer cancel()
		err = r.shared.Close(ctx)
	})
	return err
}

// close stops all groups.
func (r *groupRunner) close(ctx context.Context) error {
	sharedErr := r.handOver(ctx)
	ctx, cancel := context.WithTimeout(ctx, groupsGrace)
	defer cancel()
	return errors.Join(sharedErr, r.local.Close(ctx))
}

// hasLocalBacklog reports whether an active webhook has events left that only this node can send.
func (r *groupRunner) hasLocalBacklog(ctx context.Context) bool {
	served := make(map[string]bool) // the databases also list webhooks that are no longer configured
	for _, part := range r.local.Stats() {
		served[part.Group] = true
	}
	for _, source := range r.localSources {
		groups, _ := source.GroupList(ctx) // the runner logs the errors of its databases
		for _, g := range groups {
			isActiveWebhook := strings.HasPrefix(g.Name, webhookGroup) && served[g.Name] && !g.Paused
			if isActiveWebhook && g.Behind > 0 {
				return true
			}
		}
	}
	return false
}

// finishGroups lets a proxy send its remaining webhooks, and then stops all groups.
func (n *eventStage) finishGroups(limit context.Context) error {
	ctx, cancel := context.WithTimeout(limit, lastWebhooksTime)
	defer cancel()
	if n.upstreams != nil && len(n.hooks) > 0 {
		n.awaitWebhooks(ctx)
	}
	return n.stopGroups(ctx)
}

// awaitWebhooks waits until a proxy has sent its own events, or ctx ends.
func (n *eventStage) awaitWebhooks(ctx context.Context) {
	for range pause.Ticks(ctx, lastWebhooksPoll) {
		// In a watched mailbox, a change starts a poll, which queues the new mail. The checks follow
		// that order, so that they miss no mail in between.
		if n.runner.hasLocalBacklog(ctx) || n.watches.IsPolling() {
			continue
		}
		if !n.runner.hasLocalBacklog(ctx) {
			return
		}
	}
}

// stopGroups stops the durable groups, and then the watches, which their handlers use. Later calls do
// nothing.
func (n *eventStage) stopGroups(ctx context.Context) (err error) {
	n.groupsStop.Do(func() {
		err = n.runner.close(ctx)
		if n.watches != nil {
			n.watches.close()
		}
	})
	return err
}
