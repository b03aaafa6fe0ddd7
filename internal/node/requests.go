package node

import (
	"context"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

// errStarting is the answer to a request that needs the complete server.
var errStarting = &mailbox.Error{Kind: mailbox.Unavailable, Op: "answer", Text: "this node is starting"}

// answer handles a request of another node. The compiler refuses two kinds with the same byte.
func (n *clusterStage) answer(ctx context.Context, from string, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return nil, cannot("answer", "the request is empty")
	}
	switch request[0] {
	case nodemsg.Clients:
		s := n.server.Load()
		if s == nil {
			return nil, errStarting
		}
		return s.connections.Answer(ctx, request[1:])
	case nodemsg.ConsoleLogout:
		s := n.server.Load()
		if s == nil {
			return nil, nil // the console does not serve yet
		}
		return nil, s.forgetConsoleLogins(ctx, string(request[1:]))
	case nodemsg.ForgetSearches:
		s := n.server.Load()
		if s != nil { // otherwise no client has searched yet
			s.search.forget()
		}
		return nil, nil
	case nodemsg.Backends:
		s := n.server.Load()
		if s == nil {
			return nil, errStarting
		}
		return s.answerBackends()
	case nodemsg.Store:
		s := n.server.Load()
		if s == nil {
			return nil, errStarting
		}
		return []byte(s.storeUse(ctx)), nil
	case nodemsg.Migration:
		s := n.server.Load()
		if s == nil {
			return nil, errStarting
		}
		return nil, s.migrations.Answer(ctx, request[1:])
	case nodemsg.Trace:
		return n.traces.Answer(from, request[1:])
	case nodemsg.Logins:
		if n.config.Load().Cluster.Witness {
			return []byte("{}"), nil
		}
		return n.loginMemory.Answer(request[1:])
	case nodemsg.Publishers, nodemsg.Verify:
		if n.upstreams != nil {
			return n.upstreams.Answer(ctx, from, request)
		}
	case nodemsg.Votes, nodemsg.Decision, nodemsg.Compare, nodemsg.Changes, nodemsg.Status:
		if n.director != nil {
			return n.director.Answer(ctx, from, request)
		}
	default:
		return nil, cannot("answer", "this version has no such request")
	}
	return nil, cannot("answer", "this node has no backends")
}
