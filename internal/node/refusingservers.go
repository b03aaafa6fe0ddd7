package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/internal/base/hostport"
	"github.com/starling-mail/starling/internal/diagnosis/lmtpreply"
	"github.com/starling-mail/starling/internal/diagnosis/stage"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/lmtp"
)

// This file keeps the verdict that a server refuses all recipients (director.Refusal). While it lasts,
// these refusals are deferred.

// beginRefusal follows a failed callout. Only recipients who have got mail in the same storage show that the
// server should know them.
func (s *Server) beginRefusal(callout stage.Callout, result stage.CalloutResult, server proxy.LMTPServer) {
	var known []string
	for _, c := range callout.Candidates {
		gotMailThere := c.Server == callout.Server || slices.Contains(server.Pool, c.Server)
		if gotMailThere && slices.Contains(result.Refused, c.Name) {
			known = append(known, c.Name)
		}
	}
	if len(known) < stage.MinRefused || s.director.RefusesAll(callout.Server) {
		return
	}
	s.director.BeginRefusal(callout.Server, director.Refusal{Recipients: known, Reply: result.Err.Error()})
	for _, other := range server.Pool { // they get its mail now, and may use the same user database
		s.frontends.Stages.RequestCallout(other)
	}
}

// maxCalloutWait is far below the time that an MTA waits for the reply to RCPT.
const maxCalloutWait = 30 * time.Second

// awaitCalloutOnRefusal makes the refusal of a recipient wait for the verdict of a running callout, which takes
// many round trips.
func (n *Node) awaitCalloutOnRefusal(ctx context.Context, r *lmtp.Route) {
	report := r.Result
	r.Result = func(err error) {
		report(err)
		if r.DeferRefusal || lmtpreply.Classify(err) != lmtpreply.Recipient {
			return
		}
		if ended, running := n.runningCallouts.Load(r.Address); running {
			select {
			case <-ended.(chan struct{}):
			case <-time.After(maxCalloutWait):
			case <-ctx.Done():
			}
		}
		r.DeferRefusal = n.director.RefusesAll(r.Address)
	}
}

// candidatesFor returns the candidates of a callout without those that an administrator has dismissed. It adds
// those of a present verdict, since a node that has restarted may know no others.
func (s *Server) candidatesFor(callout stage.Callout) []stage.Candidate {
	dismissed := s.director.RefusalDismissed(callout.Server)
	list := slices.DeleteFunc(callout.Candidates, func(c stage.Candidate) bool { return c.Delivered.Before(dismissed) })
	if !s.director.RefusesAll(callout.Server) {
		return list
	}
	refusals, _ := s.director.Refusals()
	for _, name := range refusals[callout.Server].Recipients {
		list = append(list, stage.Candidate{Name: name})
	}
	return list
}

// followRefusals applies the verdicts of all nodes to this node's status, and repeats their callouts, until
// ctx ends.
func (s *Server) followRefusals(ctx context.Context) {
	refusals, changed := s.director.Refusals()
	for {
		var repeat <-chan time.Time
		for address, r := range refusals {
			s.applyRefusal(address, r)
			repeat = time.After(examineEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-repeat:
		case <-changed:
			earlier := refusals
			refusals, changed = s.director.Refusals()
			for address := range earlier {
				if _, lasts := refusals[address]; !lasts {
					s.clearRefusal(address)
				}
			}
		}
	}
}

func (s *Server) applyRefusal(address string, r director.Refusal) {
	for _, server := range s.proxy.LMTPServersAt(address) {
		server.Health.CalloutFailed(r.Recipients, errors.New(r.Reply), false)
		if hasLMTP(s.config.Load()) {
			s.frontends.Stages.RequestCallout(address)
		}
	}
}

func (s *Server) clearRefusal(address string) {
	s.frontends.Stages.ForgetCallouts(address)
	for _, server := range s.proxy.LMTPServersAt(address) {
		server.Health.CalloutPassed()
	}
}

// dismissRefusal ends the verdict about the server that an administrator has named, and reports whether
// there was one. The server need not be in a pool.
func (s servers) dismissRefusal(ctx context.Context, out *admin.Decided, name string) (found bool, err error) {
	for _, b := range s.proxy.Backends() {
		names := []string{serverID(b.Upstream(), b.Address()), b.Address(), hostport.Host(b.Address())}
		if !slices.Contains(names, name) || !s.director.RefusesAll(b.LMTPAddress()) {
			continue
		}
		found = true
		out.Unanswered, err = s.director.DismissRefusal(ctx, b.LMTPAddress())
		if err != nil {
			return true, refuseServer("%v", err)
		}
	}
	return found, nil
}
