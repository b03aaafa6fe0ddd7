package cluster

import (
	"context"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// Size limits of a request and a reply between nodes, in bytes.
const (
	MaxRequest = 1 << 20
	MaxReply   = 16 << 20
)

// DefaultAnswerTimeout applies if Options.AnswerTimeout is 0.
const DefaultAnswerTimeout = 30 * time.Second

// Ask sends a request to another node, whose Options.Answer handles it, and returns the reply. The
// caller owns the reply. Both travel by streams. While one of the two streams is missing, nodes with
// the Broadcasts lane use reliable messages to the gossip port instead. Ask tries only once.
// After an error, the other node may or may not have carried out the request.
//
// The error is a *mailbox.Error. An error of the other node's Answer keeps its kind and text. The
// kind is Limit if the request or the reply is too large. If no reply can arrive, the kind is
// Unavailable, and Ask returns:
//
//   - immediately, if the other node is not one of Peers.Others;
//   - as soon as a stream breaks, a message is lost, or either node leaves;
//   - when ctx ends, which also cancels the request on the other node.
//
// At most 64 requests to one node are in progress; further calls wait for their turn.
func (n *Node) Ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	op := "ask " + to
	unavailable := func(err error) error { return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err} }
	if len(request) > MaxRequest {
		return nil, &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: "the request is too large"}
	}
	r, askable := n.route(to)
	if r == nil {
		return nil, unavailable(errUnreachable)
	}
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	case <-ctx.Done():
		return nil, unavailable(context.Cause(ctx))
	}
	timeout := time.Duration(0)
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(deadline), time.Millisecond)
	}
	c := r.call(request, timeout)
	// r.call has registered the request, so a stream that breaks after that ends the call. This
	// check finds a stream that broke before.
	if !askable() {
		r.cancel(c, errUnreachable)
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		r.cancel(c, context.Cause(ctx))
		<-c.done // a reply may have come at the same moment
	}
	switch {
	case c.err == nil && !c.failed:
		return c.reply, nil
	case c.err == nil:
		c.err = parseFailure(op, c.reply)
	case mailbox.KindOf(c.err) == mailbox.Other:
		c.err = unavailable(c.err)
	}
	r.failed.Add(1)
	return nil, c.err
}

// route returns the rpc for a request to a node, or nil if this node cannot send it requests now. The
// function askable reports whether this rpc can still send them.
func (n *Node) route(name string) (r *rpc, askable func() bool) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if n.closing {
		return nil, nil
	}
	if p := n.peers[name]; p != nil && p.askable() {
		return p.rpc, func() bool { return p.askable() && !n.isClosing() }
	}
	if s := n.messengers[name]; s != nil && s.askable() {
		return s.rpc, func() bool { return s.askable() && !n.isClosing() }
	}
	return nil, nil
}

// askable reports whether the node accepts requests, and the streams to and from the node are open.
func (p *peer) askable() bool {
	if !p.member.Requests || !p.connected.Load() || p.inbound == nil {
		return false
	}
	return p.inbound.liveInstance.Load() == p.member.Instance
}
