package cluster

import (
	"math"
	"sync"

	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// maxBroadcast is the largest frame of a broadcast in bytes. Packets of memberlist carry 1,400
	// bytes, some of them overhead. A larger broadcast would fit no packet and stay in the queue
	// forever.
	maxBroadcast = 1000
	// maxBroadcasts is the largest number of queued broadcasts. In a LAN, that many hints leave in
	// less than a second.
	maxBroadcasts = 8192
	// retransmit determines how many times a node sends a broadcast: this factor times the
	// logarithm of the number of members. memberlist does the same for its own broadcasts.
	retransmit = 4
	// leastSent is the smallest number of times that a node sends a broadcast. If every node sends
	// a broadcast n times to random members, a member misses one broadcast in e^n. With fewer than
	// ten members, retransmit alone would give n = 4, and one event in fifty would have to come
	// from the feed.
	leastSent = 8
)

// copies returns how many times a node sends each broadcast in a cluster of this size: at most
// twice to each other member.
func copies(members int) int {
	magnitude := int(math.Ceil(math.Log10(float64(members + 1))))
	return min(2*max(members-1, 0), max(leastSent, retransmit*magnitude))
}

// A broadcast is a frame with one event, sent by gossip.
type broadcast struct {
	frame []byte
	sent  int // number of copies
}

// A broadcastQueue holds the broadcasts that this node must send. A Network's own loops may call the
// method take, so no method blocks.
type broadcastQueue struct {
	members func() int    // returns the number of members of the cluster
	ready   chan struct{} // holds an item after put

	mu       sync.Mutex
	unsent   []broadcast // the oldest first
	repeated []broadcast // were sent, but not often enough; they get the room that unsent leaves
	dropped  uint64      // without being sent
}

// put adds a broadcast. A full queue drops a repetition, or else its oldest broadcast: then the
// newer ones show the gap to the receivers.
func (q *broadcastQueue) put(frame []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case len(q.unsent)+len(q.repeated) < maxBroadcasts:
	case len(q.repeated) > 0:
		q.repeated = q.repeated[1:]
	default:
		q.unsent = q.unsent[1:]
		q.dropped++
	}
	q.unsent = append(q.unsent, broadcast{frame: frame})
	pause.Wake(q.ready)
}

// take returns frames that the caller must send to this number of receivers. The total size of the
// frames, plus overhead bytes for each frame, is at most limit.
func (q *broadcastQueue) take(overhead, limit, receivers int) (frames [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.unsent)+len(q.repeated) == 0 {
		return nil
	}
	most := copies(q.members())
	var again []broadcast
	takeFrom := func(list []broadcast) (rest []broadcast) {
		for i, b := range list {
			size := overhead + len(b.frame)
			if size > limit {
				return list[i:]
			}
			limit -= size
			frames = append(frames, b.frame)
			b.sent += receivers
			if b.sent < most {
				again = append(again, b)
			}
		}
		return nil
	}
	q.unsent = takeFrom(q.unsent)
	q.repeated = takeFrom(q.repeated)
	q.repeated = append(q.repeated, again...)
	return frames
}

// discard empties the queue of a node that is alone.
func (q *broadcastQueue) discard() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unsent = nil
	q.repeated = nil
}

// hasUnsent reports whether a broadcast was never sent.
func (q *broadcastQueue) hasUnsent() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.unsent) > 0
}

// figures returns the numbers of queued and of dropped broadcasts.
func (q *broadcastQueue) figures() (waiting int, dropped uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.unsent) + len(q.repeated), q.dropped
}

// newBroadcast returns the frame of an event. A Change that is too large is shortened to its
// progress. For any other event that is too large, newBroadcast returns nil, and other nodes learn of
// the event from the feed.
func newBroadcast(source, origin, number uint64, e *mailbox.Event) []byte {
	frame := broadcastFrame(source, origin, number, e)
	if frame != nil || e.Change == nil {
		return frame
	}
	short := *e
	short.Name = ""
	short.Change = changeform.Progress(e.Mailbox, e.Account, e.Change.Line, e.Change.ModSeq)
	return broadcastFrame(source, origin, number, &short)
}

// broadcastFrame returns the frame of an event, or nil if it is too large.
func broadcastFrame(source, origin, number uint64, e *mailbox.Event) []byte {
	written, err := codec.MessagePack.AppendEvent(nil, e)
	if err != nil {
		return nil
	}
	frame := codec.MessagePack.AppendFrameFrom(nil, source, origin, number, [][]byte{written})
	if len(frame) > maxBroadcast {
		return nil
	}
	return frame
}
