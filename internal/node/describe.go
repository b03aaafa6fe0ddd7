package node

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/admin/console"
	"github.com/starling-mail/starling/internal/admin/monitor"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/routed"
)

// describeAll asks all nodes to describe themselves. unanswered has only members, because the
// reports name the absent nodes.
func (s *Server) describeAll(ctx context.Context) (nodes []console.Node, unanswered []string, err error) {
	var absent []string
	if s.member != nil {
		absent = s.absentNodes() // first: the reports lack a node that gossip loses while it is asked
	}
	unanswered, err = s.connections.Each(ctx, connections.Request{Action: connections.DescribeNode}, func(_ string, r connections.Reply) {
		if r.Node != nil {
			nodes = append(nodes, *r.Node)
		}
	})
	unanswered = slices.DeleteFunc(unanswered, func(name string) bool { return slices.Contains(absent, name) })
	slices.SortFunc(nodes, func(a, b console.Node) int { return strings.Compare(a.Name, b.Name) })
	return nodes, unanswered, err
}

// describe describes this node for the console and for "imapd status".
func (s *Server) describe() console.Node {
	done := s.frontends.Admission.Prioritize()
	defer done()
	report := s.checkStatus()
	stats := s.imap.Stats()
	out := console.Node{
		Name:         s.displayName(),
		Version:      ProgramVersion(),
		State:        s.state(),
		Trouble:      s.local.Trouble(),
		Clients:      stats.Authenticated + stats.Selected + stats.Idle,
		Waiting:      stats.Idle,
		Certificates: mapped(s.certificateMetrics(), func(c monitor.Certificate) console.Certificate { return console.Certificate(c) }),
		Status:       report,
	}
	if s.member != nil {
		for _, p := range s.member.Stats().Peers {
			peer := console.Peer{
				Name:      p.Name,
				Connected: p.Connected && p.Receiving,
				RoundTrip: p.RoundTrip,
				Queued:    p.Queued,
				Sent:      p.Sent,
			}
			out.Peers = append(out.Peers, peer)
		}
	}
	for _, c := range stats.Commands {
		times := c.All()
		if times.Count() > 0 {
			out.Commands = append(out.Commands, console.Command{Name: c.Name, Times: times, Errors: c.Errors()})
		}
	}
	for _, c := range s.imap.SlowCommands() {
		out.Slow = append(out.Slow, console.SlowCommand{
			Name:    c.Name,
			User:    c.User,
			Mailbox: c.Mailbox,
			Began:   c.Began,
			Took:    c.Took,
		})
	}
	return out
}

// missingNodes returns the nodes that belong to the cluster, but are not members.
func (s *Server) missingNodes() []string {
	if s.member == nil {
		return nil
	}
	missing := slices.Concat(s.member.Missing(), s.absentNodes())
	slices.Sort(missing)
	return slices.Compact(missing)
}

// describeEvents completes admin.Service.LocalEvents by the facts that only a running node has.
func (s *Server) describeEvents(ctx context.Context, maxDead int) admin.Events {
	homeOf := func(shard string) string {
		isOwn := shard == routed.UpstreamSource || s.config.Load().Store.Kind == config.StoreSQLite
		if s.member == nil || !isOwn {
			return ""
		}
		return s.member.Peers().Self()
	}
	events := s.admin.LocalEvents(ctx, maxDead)
	parts := s.runner.Stats()
	for i := range events.Receivers {
		r := &events.Receivers[i]
		r.Home = homeOf(r.Shard)
		for _, part := range parts {
			if part.Group != r.Name || part.Source != r.Shard {
				continue
			}
			r.Failures = part.Failures
			if part.Holding {
				r.Error = part.LastError
			}
		}
	}
	for i, d := range events.Dead {
		events.Dead[i].Home = homeOf(d.Shard())
	}
	for i, text := range events.Errors {
		events.Errors[i] = s.displayName() + ": " + text
	}
	return events
}

// displayName returns the name by which operators know this node.
func (s *Server) displayName() string {
	name, _ := nodeName(s.config.Load()) // can fail only without a cluster
	return cmp.Or(name, "this node")
}
