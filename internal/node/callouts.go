package node

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/diagnosis/lmtpreply"
	"github.com/starling-mail/starling/internal/diagnosis/stage"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/gate"
	"github.com/starling-mail/starling/lmtp"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// This file tells a broken server from broken accounts (docs/adr/0081-status.md). After a refusal of
// RCPT, it offers the server other recipients.

// examineEvery is the interval at which the node looks for new failures.
const examineEvery = time.Second

var (
	// errOtherServer ends the check of a recipient before a server is asked that the callout is not about.
	errOtherServer = errors.New("the recipient is on another server")
	// errNoVerdict means that the check of a recipient says nothing about the server.
	errNoVerdict = errors.New("the recipient could not be offered")
	// errNoGreeting ends a callout. Probes judge a server that does not greet.
	errNoGreeting = errors.New("the server does not greet")
)

// examineFailures asks the other nodes about new failures, and runs the callouts that are due, until ctx ends.
func (s *Server) examineFailures(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	if s.director != nil {
		running.Go(func() { s.followRefusals(ctx) })
	}
	for pause.Sleep(ctx, examineEvery) == nil {
		s.learnSuccesses(ctx)
		for _, callout := range s.frontends.Stages.BeginCallouts() {
			running.Go(func() { s.runCallout(ctx, callout) })
		}
	}
}

// runCallout runs a callout, and reports its result.
func (s *Server) runCallout(ctx context.Context, callout stage.Callout) {
	if callout.Server == stage.ThisNode {
		s.frontends.Stages.EndCallout(callout.Server, s.offerRecipients(ctx, callout, nil))
		return
	}
	ended := make(chan struct{})
	s.runningCallouts.Store(callout.Server, ended)
	defer s.runningCallouts.CompareAndDelete(callout.Server, ended)
	defer close(ended)

	servers := s.proxy.LMTPServersAt(callout.Server)
	callout.Candidates = s.candidatesFor(callout)
	result := s.offerRecipients(ctx, callout, servers)
	current := s.frontends.Stages.EndCallout(callout.Server, result)
	if !current {
		return
	}
	for _, server := range servers {
		switch {
		case result.Accepted:
			s.director.EndRefusal(callout.Server)
			server.Health.CalloutPassed()
		case result.IsOutage():
			s.beginRefusal(callout, result, server)
			server.Health.CalloutFailed(result.Refused, result.Err, len(result.Refused) > stage.MinRefused)
		}
	}
}

// connectedInCallout is the number of places in a callout that are kept for connected users.
const connectedInCallout = 3

// offerRecipients offers a server the candidates of a callout, and users who are connected there, until it
// accepts one or has refused enough.
func (s *Server) offerRecipients(ctx context.Context, callout stage.Callout, servers []proxy.LMTPServer) stage.CalloutResult {
	run := calloutRun{offer: func(name string) error { return s.offerRecipient(ctx, callout.Server, name) }}
	recipients := mapped(callout.Candidates, func(c stage.Candidate) string { return c.Name })
	run.try(recipients, stage.CalloutSize-connectedInCallout, true)
	if !run.ended {
		run.try(s.usersConnectedTo(servers), stage.CalloutSize, false) // they may never get mail
	}
	run.try(recipients, stage.CalloutSize, true)
	if ctx.Err() != nil {
		return stage.CalloutResult{}
	}
	return run.result
}

// A calloutRun is a callout in progress.
type calloutRun struct {
	offer    func(name string) error // see Server.offerRecipient
	tried    []string
	refusals int
	ended    bool
	result   stage.CalloutResult
}

// try offers the names that are new, until the callout has had limit refusals. These count against the server
// only for names that have had mail.
func (t *calloutRun) try(names []string, limit int, haveHadMail bool) {
	for _, name := range names {
		if t.ended || t.refusals >= limit || slices.Contains(t.tried, name) {
			continue
		}
		t.tried = append(t.tried, name)
		err := t.offer(name)
		switch {
		case err == nil, lmtpreply.Classify(err).KnowsUser(), mailbox.KindOf(err) == mailbox.OverQuota:
			t.result = stage.CalloutResult{Accepted: true}
			t.ended = true
		case errors.Is(err, errNoGreeting):
			t.result = stage.CalloutResult{}
			t.ended = true
		case errors.Is(err, errNoVerdict):
		case haveHadMail:
			t.refusals++
			t.result.Refused = append(t.result.Refused, name)
			t.result.Err = err
		default:
			t.refusals++
		}
	}
}

// usersConnectedTo returns a random sample of the users whom this node has connected to the servers.
func (s *Server) usersConnectedTo(servers []proxy.LMTPServer) (names []string) {
	for _, server := range servers {
		for _, u := range s.upstreams.Usages() {
			onSibling := len(server.Pool) > 0 && u.Address != server.Health.Address()
			if u.Upstream == server.Health.Upstream() && !onSibling {
				names = append(names, u.User)
			}
		}
	}
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(len(names), 2*stage.CalloutSize)]
}

// offerRecipient returns the answer of a server to RCPT, errNoVerdict or errNoGreeting.
//
// It takes the way of a delivery, with the present configuration. So in a pool the user is held
// meanwhile, and is offered only to the server that the director has chosen.
func (s *Server) offerRecipient(ctx context.Context, server, name string) error {
	answer := errNoVerdict
	o := s.lmtpOptions(s.config.Load(), s.hostname, "")
	o.Store = deliveryStore{s.local, deferringFinder{s.storeStage, new(deferralState)}} // a callout defers no mail
	o.Find = s.findExistingRecipient
	o.Timeout = stage.HangAfter
	o.Route = func(ctx context.Context, name string) (*lmtp.Route, error) {
		route, err := s.proxy.Deliver(ctx, name)
		if route == nil {
			return nil, err
		}
		if route.Address != server {
			route.Done()
			return nil, errOtherServer
		}
		reportGreeting := route.Greeted
		route.Greeted = func(err error) {
			reportGreeting(err)
			if err != nil {
				answer = errNoGreeting
			}
		}
		route.Accepted = func() { answer = nil }
		route.Result = func(err error) { answer = proxy.QuoteReply(err) }
		route.Began = nil
		route.Failed = nil
		return route, nil
	}
	err := lmtp.New(o).CheckRecipient(ctx, name)
	switch {
	case server != stage.ThisNode:
		return answer
	case errors.Is(err, errOtherServer): // the node has found the recipient
		return nil
	case errors.Is(err, gate.ErrPaused):
		return errNoVerdict
	}
	return err
}

// findExistingRecipient is findRecipient without the sources of users, which would create an account.
func (n *storeStage) findExistingRecipient(ctx context.Context, name string) (mailstore.Recipient, error) {
	user, err := n.local.User(ctx, name)
	return mailstore.Recipient{User: user}, n.proxy.RefuseElsewhere(name, user, err)
}
