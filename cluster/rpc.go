package cluster

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

const (
	// maxCalls is the largest number of requests in progress from one node to another. More
	// requests would only wait for each other on that node.
	maxCalls = 64
	// maxServed is the largest number of requests from one other node that are being answered. It
	// exceeds maxCalls because cancelled requests take a while to end.
	maxServed = 2 * maxCalls
	// maxReplies is the largest total size in bytes of the replies in transit from one node to
	// another.
	maxReplies = 64 << 20
	// maxOutgoing is the largest number of requests, cancellations and replies queued for one other
	// node. Well-behaved nodes never reach it.
	maxOutgoing = 2*maxCalls + maxServed
)

// Reasons why a request gets no reply.
var (
	errUnreachable = errors.New("the node accepts no requests, or cannot be reached")
	errBroken      = errors.New("the connection broke before the reply came")
	errLeaving     = errors.New("this node is leaving the cluster")
)

// An rpc holds the requests between this node and one peer: the calls of this node that await a
// reply, and the queue of frames to send for these calls and for replies to the peer. It belongs to
// one peer or messenger, and so to one instance of the other node.
type rpc struct {
	instance uint64         // of this node
	numbers  *atomic.Uint64 // last request number of this node, for all peers
	wake     func()         // wakes the goroutine that sends to the peer; does not block
	slots    chan struct{}  // holds one item for each call in progress

	asked, failed atomic.Uint64 // calls in total; calls that ended without a reply or with an error

	mu            sync.Mutex
	calls         map[uint64]*call
	replyBytesIn  int // bytes received of incomplete replies
	outgoing      []*outgoing
	replyBytesOut int           // total size of the queued replies, including bytes already sent
	room          chan struct{} // closed and replaced when the queue gets shorter
	breaks        uint64        // number of streams to the other node that have ended
}

// A call is a request of this node that awaits its reply.
type call struct {
	number  uint64
	request *outgoing
	done    chan struct{} // closed when reply or err is set
	reply   []byte
	failed  bool // reply holds an error, see appendFailure
	err     error
}

// An outgoing is a request, a reply or a cancellation that is not completely sent.
type outgoing struct {
	rpcFrame // fields that are equal in all its frames
	whole    []byte
	sent     int
	begun    bool // at least one frame was sent
}

func newRPC(instance uint64, numbers *atomic.Uint64, wake func()) *rpc {
	return &rpc{
		instance: instance,
		numbers:  numbers,
		wake:     wake,
		slots:    make(chan struct{}, maxCalls),
		calls:    make(map[uint64]*call),
		room:     make(chan struct{}),
	}
}

// call queues a request. The rpc uses the request's bytes until the call has ended.
func (r *rpc) call(request []byte, timeout time.Duration) *call {
	r.asked.Add(1)
	r.mu.Lock()
	number := r.numbers.Add(1) // under mu, so that numbers ascend in the order of sending
	c := &call{number: number, done: make(chan struct{})}
	frame := rpcFrame{kind: requestFrame, caller: r.instance, number: number, timeout: timeout}
	c.request = &outgoing{rpcFrame: frame, whole: request}
	r.calls[number] = c
	r.outgoing = append(r.outgoing, c.request)
	r.mu.Unlock()
	r.wake()
	return c
}

// cancel ends a call with an error unless it has ended already. The request's bytes are not used
// afterwards.
func (r *rpc) cancel(c *call, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end(c, err)
}

// cancelAll ends all calls with an error.
func (r *rpc) cancelAll(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endAll(err)
}

func (r *rpc) endAll(err error) {
	for _, c := range r.calls {
		r.end(c, err)
	}
}

// end ends a call with an error unless it has ended already. If part of the request was sent, it
// also queues a cancellation for the other node. The caller holds mu.
func (r *rpc) end(c *call, err error) {
	if r.calls[c.number] != c {
		return
	}
	r.forget(c)
	c.err = err
	close(c.done)
	r.remove(func(o *outgoing) bool { return o == c.request })
	if c.request.begun {
		r.outgoing = append(r.outgoing, &outgoing{
			kind:   cancelFrame,
			caller: r.instance,
			number: c.number,
		})
		r.wake()
	}
}

// forget removes a call. The caller holds mu.
func (r *rpc) forget(c *call) {
	delete(r.calls, c.number)
	r.replyBytesIn -= len(c.reply)
}

// handleReply takes one frame of a reply. It returns false if no call awaits it.
func (r *rpc) handleReply(p *rpcFrame) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.calls[p.number]
	if c == nil || p.caller != r.instance {
		return false
	}
	switch size := len(c.reply) + len(p.data); {
	case p.offset != uint64(len(c.reply)):
		r.end(c, errRPCFrame)
	case size > MaxReply || r.replyBytesIn+len(p.data) > maxReplies:
		r.end(c, &mailbox.Error{Kind: mailbox.Limit, Op: "take a reply"})
	default:
		c.reply = append(c.reply, p.data...)
		r.replyBytesIn += len(p.data)
		if p.last {
			r.forget(c)
			c.failed = p.failed
			close(c.done)
		}
	}
	return true
}

// reply queues a reply. It drops the reply if breakCount has changed since the request arrived,
// because the other node then no longer waits. If the queue is full, reply returns a channel that
// closes when there is more room.
func (r *rpc) reply(o *outgoing, breaksAtRequest uint64) (full <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.breaks != breaksAtRequest {
		return nil
	}
	if len(r.outgoing) >= maxOutgoing || r.replyBytesOut+len(o.whole) > maxReplies {
		return r.room
	}
	r.replyBytesOut += len(o.whole)
	r.outgoing = append(r.outgoing, o)
	r.wake()
	return nil
}

// dropReply removes the reply to a cancelled request from the queue.
func (r *rpc) dropReply(number, asker uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remove(func(o *outgoing) bool { return o.kind == replyFrame && o.number == number && o.caller == asker })
}

// remove removes the matching items from the queue. The caller holds mu.
func (r *rpc) remove(which func(*outgoing) bool) {
	r.outgoing = slices.DeleteFunc(r.outgoing, func(o *outgoing) bool {
		if !which(o) {
			return false
		}
		r.removed(o)
		return true
	})
}

// removed updates the counts after o has left the queue, and wakes goroutines that wait for room.
// The caller holds mu.
func (r *rpc) removed(o *outgoing) {
	if o.kind == replyFrame {
		r.replyBytesOut -= len(o.whole)
	}
	close(r.room)
	r.room = make(chan struct{})
}

// next appends a frame with a part of one queued item to dst. It returns false if the queue is
// empty. The queued items take turns.
func (r *rpc) next(dst []byte) ([]byte, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.outgoing) == 0 {
		return dst, false
	}
	o := r.outgoing[0]
	r.outgoing = r.outgoing[1:]
	p := o.rpcFrame
	p.offset = uint64(o.sent)
	p.data = o.whole[o.sent:min(o.sent+maxRPCData, len(o.whole))]
	o.sent += len(p.data)
	o.begun, p.last = true, o.sent == len(o.whole)
	if p.last {
		r.removed(o)
	} else {
		r.outgoing = append(r.outgoing, o)
	}
	return appendFrame(dst, p.append), true
}

// idle reports whether the queue is empty.
func (r *rpc) idle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.outgoing) == 0
}

// calling reports whether a call awaits its reply.
func (r *rpc) calling() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.calls) > 0
}

// streamEnded is called when the stream to the other node has ended. Requests and replies that were
// not completely sent do not continue on a new stream.
func (r *rpc) streamEnded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	// All steps are in one critical section. Otherwise a call that starts between them would wait
	// for a request that is never sent.
	r.endAll(errBroken)
	r.breaks++
	r.remove(func(*outgoing) bool { return true })
}

// breakCount returns how many streams to the other node have ended.
func (r *rpc) breakCount() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.breaks
}
