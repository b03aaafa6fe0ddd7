package connections

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/frontend/balance"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

// NodeWait is the time limit for one reply from another node.
const NodeWait = 5 * time.Second

// A Cluster asks all nodes. It implements admin.Connections and balance.Cluster. Any number of goroutines
// may use it.
type Cluster struct {
	Member *cluster.Node // nil without a cluster
	// Absent describes the nodes that may serve clients, but are no members.
	Absent func() []string
	// Here answers a request for this node alone.
	Here func(context.Context, Request) (Reply, error)
	Log  zerolog.Logger

	silent loglimit.Lines // limits log lines about nodes that do not answer
}

// Answer answers the request of another node.
func (c *Cluster) Answer(ctx context.Context, request []byte) ([]byte, error) {
	var r Request
	if err := json.Unmarshal(request, &r); err != nil {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "read request", Err: err}
	}
	reply, err := c.Here(ctx, r)
	if err != nil {
		return nil, err
	}
	return json.Marshal(reply)
}

// AskNode sends a request to a node, which may be this one, and returns the reply.
func (c *Cluster) AskNode(ctx context.Context, node string, r Request) (out Reply, err error) {
	if c.Member == nil || node == c.Member.Peers().Self() {
		return c.Here(ctx, r)
	}
	ctx, cancel := context.WithTimeout(ctx, NodeWait)
	defer cancel()
	b, err := json.Marshal(r)
	if err != nil {
		return out, err
	}
	reply, err := c.Member.Ask(ctx, node, append([]byte{nodemsg.Clients}, b...))
	if err != nil {
		return out, err
	}
	err = json.Unmarshal(reply, &out)
	return out, err
}

// Each sends a request to all nodes. It calls collect for each reply, one at a time, and returns
// the names of the nodes that did not answer, including the absent ones. It returns an error only if
// this node itself fails or ctx ends. Without a cluster, the node's name is empty.
func (c *Cluster) Each(
	ctx context.Context,
	r Request,
	collect func(node string, reply Reply),
) (unanswered []string, err error) {
	var mu sync.Mutex
	askPages := func(node string) error {
		page := r
		for {
			reply, err := c.AskNode(ctx, node, page)
			if err != nil {
				return err
			}
			mu.Lock()
			collect(node, reply)
			mu.Unlock()
			if reply.Next == 0 {
				return nil
			}
			page.After = reply.Next
		}
	}
	if c.Member == nil {
		return nil, askPages("")
	}
	members := c.Member.Members()
	unanswered = c.Absent()
	errs := nodemsg.AskAll(members, func(m cluster.Member) error { return askPages(m.Name) })
	for i, m := range members {
		if errs[i] == nil {
			continue
		}
		if due, _ := c.silent.Due(m.Name); due { // the console asks every two seconds
			c.Log.Info().Err(errs[i]).Str("peer", m.Name).Msg("a node did not answer a question about its connections or its state")
		}
		unanswered = append(unanswered, m.Name)
		if m.Self {
			err = errs[i]
		}
	}
	slices.Sort(unanswered)
	return slices.Compact(unanswered), errors.Join(err, context.Cause(ctx))
}

// Connections implements admin.Connections.
func (c *Cluster) Connections(ctx context.Context, which admin.Selection, report func(admin.Connection)) ([]string, error) {
	return c.Each(ctx, Request{Action: ListConnections, Which: which}, func(node string, r Reply) {
		for _, connection := range r.Connections {
			connection.Node = node
			report(connection)
		}
	})
}

// Lockouts implements admin.Connections.
func (c *Cluster) Lockouts(ctx context.Context, which admin.Selection) (list []auth.Lockout, unanswered []string, err error) {
	unanswered, err = c.Each(ctx, Request{Action: ListLockouts, Which: which}, func(node string, r Reply) {
		for _, l := range r.Lockouts {
			l.Node = node
			list = append(list, l)
		}
	})
	return list, unanswered, err
}

// Unlock lifts a throttle on all nodes, for admin.Unlock.
func (c *Cluster) Unlock(ctx context.Context, which admin.Selection) (out admin.Unlocked, err error) {
	out.Unanswered, err = c.Each(ctx, Request{Action: UnlockLogins, Which: which}, func(_ string, r Reply) {
		out.Nodes += r.Unlocked.Nodes
		out.StillThrottled = append(out.StillThrottled, r.Unlocked.StillThrottled...)
	})
	slices.SortFunc(out.StillThrottled, netip.Prefix.Compare)
	out.StillThrottled = slices.Compact(out.StillThrottled)
	return out, err
}

// Refusals implements admin.Connections.
func (c *Cluster) Refusals(ctx context.Context) (list []auth.Refusal, unanswered []string, err error) {
	unanswered, err = c.Each(ctx, Request{Action: ListRefusals}, func(node string, r Reply) {
		for _, f := range r.Refusals {
			f.Node = node
			list = append(list, f)
		}
	})
	return list, unanswered, err
}

// EventsOfNodes implements admin.Connections.
func (c *Cluster) EventsOfNodes(ctx context.Context, maxDead int) (nodes []admin.Events, unanswered []string, err error) {
	unanswered, err = c.Each(ctx, Request{Action: ListEvents, MaxDead: maxDead}, func(_ string, r Reply) {
		nodes = append(nodes, r.Events)
	})
	return nodes, unanswered, err
}

// ChangeEventsOn implements admin.Connections.
func (c *Cluster) ChangeEventsOn(ctx context.Context, change admin.EventChange) (int, error) {
	reply, err := c.AskNode(ctx, change.Home, Request{Action: ChangeEvents, Change: change})
	if err != nil {
		text := "node " + change.Home + " has not confirmed the change: " + err.Error()
		return 0, &mailbox.Error{Kind: mailbox.Unavailable, Op: "change events", Text: text}
	}
	return reply.Changed, nil
}

// Disconnect implements admin.Connections.
func (c *Cluster) Disconnect(ctx context.Context, which admin.Selection) (admin.Ended, error) {
	return c.sumEnded(ctx, Request{Action: EndConnections, Which: which})
}

// LogOut begins the planned end of the connections of a user who has got another backend.
func (c *Cluster) LogOut(ctx context.Context, user string) error {
	_, err := c.sumEnded(ctx, Request{Action: EndConnections, Which: admin.Selection{User: user}, Planned: true})
	return err
}

// LoggedOut implements admin.Connections.
func (c *Cluster) LoggedOut(ctx context.Context, user string) (admin.Ended, error) {
	return c.sumEnded(ctx, Request{Action: CountLoggedOut, Which: admin.Selection{User: user}})
}

// sumEnded sends a request to all nodes, and adds up the connections that they report as ended.
func (c *Cluster) sumEnded(ctx context.Context, r Request) (out admin.Ended, err error) {
	out.Unanswered, err = c.Each(ctx, r, func(_ string, reply Reply) {
		out.Connections += reply.Ended
		if reply.Ended > 0 {
			out.Nodes++
		}
	})
	return out, err
}

// Loads implements balance.Cluster. Nodes that do not answer do not count.
func (c *Cluster) Loads(ctx context.Context) balance.Loads {
	loads := map[string]NodeLoad{}
	c.Each(ctx, Request{Action: ReleaseClients}, func(node string, r Reply) {
		loads[node] = r.Load
	})

	// Backwards, so that the first of the continuous nodes by name sets Leads last.
	all := balance.Loads{Clients: map[string]int{}}
	for _, m := range slices.Backward(c.Member.Members()) {
		l := loads[m.Name]
		all.Busy = all.Busy || l.Busy
		if l.Serves && !m.Draining {
			all.Clients[m.Name] = l.Clients
		}
		if l.Continuous {
			all.Leads = m.Self
		}
	}
	return all
}

// Release implements balance.Cluster.
func (c *Cluster) Release(ctx context.Context, node string, n int) int {
	reply, _ := c.AskNode(ctx, node, Request{Action: ReleaseClients, Release: n}) // Loads logs silent nodes
	return reply.Ended
}
