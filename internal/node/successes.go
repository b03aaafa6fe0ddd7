package node

import (
	"context"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/status"
)

// This file learns from the other nodes which accounts have worked. Nodes are asked only after failures.

// retrySuccessesAfter is the pause after a node has not answered. It leaves a second attempt before a
// breaker opens.
const retrySuccessesAfter = 2 * time.Second

// A successLearner remembers how far the node knows the successes of the others. The zero value is ready.
type successLearner struct {
	mu    sync.Mutex                // held while nodes are asked
	peers map[uint64]*peerSuccesses // by cluster.Member.Instance
}

// peerSuccesses has the times of the last questions that a node has answered.
type peerSuccesses struct {
	recipientsAt time.Time
	accountsAt   time.Time
	retryAt      time.Time // after a question without an answer
}

// learnSuccesses asks the other nodes about the failures since the last question.
func (s *Server) learnSuccesses(ctx context.Context) {
	if s.member == nil {
		return
	}
	l := &s.status.successes
	l.mu.Lock()
	defer l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, factsWait)
	defer cancel()
	type question struct {
		node    string
		peer    *peerSuccesses
		request connections.Request
	}
	var questions []question
	earlier := l.peers
	l.peers = make(map[uint64]*peerSuccesses)
	for _, m := range s.member.Members() {
		if m.Self {
			continue
		}
		peer := earlier[m.Instance]
		if peer == nil {
			peer = new(peerSuccesses)
		}
		l.peers[m.Instance] = peer
		request, needed := s.successesRequest(peer)
		if needed {
			questions = append(questions, question{m.Name, peer, request})
		}
	}
	nodemsg.AskAll(questions, func(q question) struct{} {
		s.learnFrom(ctx, q.node, q.peer, q.request)
		return struct{}{}
	})
}

// successesRequest returns the request for a node, and whether there is a reason to send it.
func (s *Server) successesRequest(peer *peerSuccesses) (request connections.Request, needed bool) {
	if time.Now().Before(peer.retryAt) {
		return request, false
	}
	stages := &s.frontends.Stages
	request.Questions = s.proxy.Health().Questions(peer.accountsAt)
	request.AfterFailure = stages.NeedsRecipients(peer.recipientsAt)
	// A node without recipients would take a refused connection to LMTP for an outage. And a standby
	// keeps them for the active node, which may restart.
	lacksRecipients := !stages.CanCallOut() && hasLMTP(s.config.Load())
	isDue := lacksRecipients && time.Since(peer.recipientsAt) >= status.Interval
	if !isDue && !request.AfterFailure {
		request.Action = connections.ListSuccesses
		return request, len(request.Questions) > 0
	}
	request.Action = connections.ListRecipients
	if !peer.recipientsAt.IsZero() && !lacksRecipients {
		request.Within = time.Since(peer.recipientsAt) + factsWait
	}
	return request, true
}

// learnFrom sends a request to one node, and takes its reply.
func (s *Server) learnFrom(ctx context.Context, node string, peer *peerSuccesses, request connections.Request) {
	now := time.Now()
	reply, err := s.connections.AskNode(ctx, node, request)
	if err != nil {
		peer.retryAt = now.Add(retrySuccessesAfter)
		return
	}

	peer.accountsAt = now
	for i, answer := range reply.Answers[:min(len(reply.Answers), len(request.Questions))] {
		s.proxy.Health().Learn(request.Questions[i], now, answer)
	}
	if request.Action != connections.ListRecipients {
		return
	}
	peer.recipientsAt = now
	recipients := make(map[string]clientstage.Recipient)
	for name, delivered := range reply.Recipients {
		recipients[name] = clientstage.Recipient{Delivered: delivered, Server: reply.RecipientServers[name]}
	}
	s.frontends.Stages.AddRecipients(recipients)
}

// answerSuccesses answers connections.ListSuccesses, and connections.ListRecipients, which also asks for the recipients.
func (s *Server) answerSuccesses(r connections.Request) connections.Reply {
	reply := connections.Reply{Answers: mapped(r.Questions, s.proxy.Health().Answer)}
	if r.Action != connections.ListRecipients {
		return reply
	}
	reply.Recipients = make(map[string]time.Time)
	reply.RecipientServers = make(map[string]string)
	// Recipients of other nodes are passed on only for a callout. So a cluster whose nodes have all restarted
	// starts anew.
	if !r.AfterFailure && !s.frontends.Stages.HasDelivered() {
		return reply
	}
	for name, recipient := range s.frontends.Stages.Recipients(r.Within) {
		reply.Recipients[name] = recipient.Delivered
		reply.RecipientServers[name] = recipient.Server
	}
	return reply
}
