package cluster

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/starling-mail/starling/mailbox"
)

// An rpcServer handles the requests that arrive on one stream from another node, or in one session of
// a messenger.
type rpcServer struct {
	node     *Node
	inbound  *inbound
	instance uint64          // of the other node
	replies  func() *rpc     // returns the way to the other node, or nil if there is none
	ctx      context.Context // ends with the stream: then the other node no longer waits for replies

	// Used by the reading goroutine only.
	last    uint64              // highest request number so far
	partial map[uint64]*request // incomplete requests by number

	mu      sync.Mutex
	running map[uint64]context.CancelFunc // of the requests being answered, by number
}

// A request is a request of another node, complete or not.
type request struct {
	rpcFrame // the first frame; data collects the data of all frames
	to       *rpc
	breaks   uint64 // number of broken streams to the other node when the request arrived
}

func newRPCServer(ctx context.Context, n *Node, from *inbound, instance uint64, replies func() *rpc) *rpcServer {
	return &rpcServer{
		node:     n,
		inbound:  from,
		instance: instance,
		replies:  replies,
		ctx:      ctx,
		partial:  make(map[uint64]*request),
		running:  make(map[uint64]context.CancelFunc),
	}
}

// close is called when the stream has ended.
func (s *rpcServer) close() { s.inbound.requests.Add(-int32(len(s.partial))) }

// receive handles a frame of a request or of a reply. It does not block.
func (s *rpcServer) receive(p *rpcFrame) {
	var taken bool
	if p.kind != replyFrame {
		taken = s.handleRequest(p)
	} else if to := s.replies(); to != nil {
		taken = to.handleReply(p)
	}
	if !taken { // most likely the frame came too late
		s.inbound.stray.Add(1)
	}
}

// handleRequest takes one frame of a request, or its cancellation. It does not block, and copies the
// frame's data. It returns false for a frame that belongs to no request.
func (s *rpcServer) handleRequest(p *rpcFrame) bool {
	if p.caller != s.instance {
		return false
	}
	r := s.partial[p.number]
	if p.kind == cancelFrame {
		s.cancelRequest(p, r)
		return true
	}
	if r == nil {
		if p.offset != 0 || p.number <= s.last {
			return false
		}
		s.last = p.number
		to := s.replies()
		// The reply needs a stream to the caller. If there is none, the caller does not wait for a
		// reply.
		if to == nil {
			return false
		}
		r = &request{rpcFrame: *p, to: to, breaks: to.breakCount()}
		r.data = nil
		if s.inbound.requests.Add(1) > maxServed {
			s.inbound.requests.Add(-1)
			s.refuse(r, &mailbox.Error{Kind: mailbox.Unavailable, Op: "answer", Err: errTooMany})
			return true
		}
		s.partial[p.number] = r
	}
	if p.offset != uint64(len(r.data)) || len(r.data)+len(p.data) > MaxRequest {
		s.drop(r)
		s.refuse(r, &mailbox.Error{Kind: mailbox.Limit, Op: "take a request", Err: errRPCFrame})
		return true
	}
	r.data = append(r.data, p.data...)
	if p.last {
		delete(s.partial, r.number)
		s.start(r)
	}
	return true
}

// drop forgets an incomplete request.
func (s *rpcServer) drop(r *request) {
	delete(s.partial, r.number)
	s.inbound.requests.Add(-1)
}

// cancelRequest drops the incomplete request r, or if r is nil, stops answering the request of
// frame p and removes its reply from the queue.
func (s *rpcServer) cancelRequest(p *rpcFrame, r *request) {
	if r != nil {
		s.drop(r)
		return
	}
	s.stop(p.number)
	if to := s.replies(); to != nil {
		to.dropReply(p.number, p.caller)
	}
}

// stop cancels the context of a request, if it is being answered, and forgets the request.
func (s *rpcServer) stop(number uint64) {
	s.mu.Lock()
	cancel := s.running[number]
	delete(s.running, number)
	s.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

// start answers a complete request on a new goroutine.
func (s *rpcServer) start(r *request) {
	timeout := s.node.o.AnswerTimeout
	if r.timeout > 0 {
		timeout = min(timeout, r.timeout)
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	s.mu.Lock()
	s.running[r.number] = cancel
	s.mu.Unlock()
	s.node.work.Go(func() {
		defer s.inbound.requests.Add(-1)
		defer s.stop(r.number)
		reply, err := s.node.answer(ctx, s.inbound.name, r.data)
		if err == nil && len(reply) > MaxReply {
			err = &mailbox.Error{Kind: mailbox.Limit, Op: "answer", Text: "the reply is too large"}
		}
		if err == nil {
			err = s.reply(ctx, r, reply)
		}
		if err != nil {
			s.refuse(r, err)
		}
	})
}

// reply queues a reply, and waits for room if there is none.
func (s *rpcServer) reply(ctx context.Context, r *request, reply []byte) error {
	o := &outgoing{kind: replyFrame, caller: r.caller, number: r.number, whole: reply}
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		full := r.to.reply(o, r.breaks)
		if full == nil {
			s.inbound.answered.Add(1)
			return nil
		}
		select {
		case <-full:
		case <-ctx.Done():
		}
	}
}

// refuse answers request r with an error. It does not wait for room: if even errors fill the queue,
// the other node is flooding this one with requests.
func (s *rpcServer) refuse(r *request, err error) {
	s.inbound.refused.Add(1)
	frame := rpcFrame{kind: replyFrame, failed: true, caller: r.caller, number: r.number}
	r.to.reply(&outgoing{rpcFrame: frame, whole: appendFailure(nil, err)}, r.breaks)
}

var (
	errTooMany  = errors.New("too many requests")
	errNoAnswer = errors.New("this node takes no requests")
	errPanic    = errors.New("the node panicked while answering")
)

// answer calls Options.Answer. A panic in this callback fails only the request.
func (n *Node) answer(ctx context.Context, from string, request []byte) (reply []byte, err error) {
	if n.o.Answer == nil {
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "answer", Err: errNoAnswer}
	}
	defer func() {
		if p := recover(); p != nil {
			n.log.Error().Interface("panic", p).Bytes("stack", debug.Stack()).Str("peer", from).
				Msg("panic while answering a request of another node")
			reply, err = nil, fmt.Errorf("%w: %v", errPanic, p)
		}
	}()
	return n.o.Answer(ctx, from, request)
}

// peerOf returns the peer with a name and an instance, or nil.
func (n *Node) peerOf(name string, instance uint64) *peer {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if p := n.peers[name]; p != nil && p.member.Instance == instance {
		return p
	}
	return nil
}
