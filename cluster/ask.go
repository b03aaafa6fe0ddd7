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
// caller owns the reply. Ask tries only once. After an error, the other node may or may not have
// carried out the request.
//
// The error is a *mailbox.Error. An error of the other node's Answer keeps its kind and text. The
// kind is Limit if the request or the reply is too large. If no reply can arrive, the kind is
// Unavailable, and Ask returns:
//
//   - immediately, if there are no streams in both directions or the other node accepts no
//     requests;
//   - as soon as a stream breaks or either node leaves;
//   - when ctx ends, which also cancels the request on the other node.
//
// At most 64 requests to one node are in progress; further calls wait for their turn.
func (n *Node) Ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	op := "ask " + to
	unavailable := func(err error) error { return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err} }
	if len(request) > MaxRequest {
		return nil, &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: "the request is too large"}
	}
	p := n.askablePeer(to)
	if p == nil {
		return nil, unavailable(errUnreachable)
	}
	r := p.rpc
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
	if n.askablePeer(to) != p {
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

// askablePeer returns the peer with this name, or nil if this node cannot send it requests now.
func (n *Node) askablePeer(name string) *peer {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if p := n.peers[name]; p != nil && !n.closing && p.askable() {
		return p
	}
	return nil
}

// askable reports whether the node accepts requests, and the streams to and from the node are open.
func (p *peer) askable() bool {
	if !p.member.Requests || !p.connected.Load() || p.inbound == nil {
		return false
	}
	return p.inbound.liveInstance.Load() == p.member.Instance
}
