package node

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/admin/console"
	"github.com/starling-mail/starling/internal/admin/monitor"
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
	report.Sieve = s.scripts != nil && s.scripts() != nil
	stats := s.imap.Stats()
	out := console.Node{
		Name:         s.displayName(),
		Version:      ProgramVersion(),
		State:        s.state(),
		Trouble:      s.local.Trouble(),
		Clients:      stats.Authenticated + stats.Selected + stats.Idle,
		Waiting:      stats.Idle,
		Certificates: mapped(s.certificateMetrics(), func(c monitor.Certificate) console.Certificate { return console.Certificate(c) }),
		Status:       &report,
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

// displayName returns the name by which operators know this node.
func (s *Server) displayName() string {
	name, _ := nodeName(s.config.Load()) // can fail only without a cluster
	return cmp.Or(name, "this node")
}
