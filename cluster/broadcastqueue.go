package cluster

import (
	"math"
	"slices"
	"sync"

	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// maxBroadcast is the largest frame of a broadcast in bytes. Packets of memberlist carry 1,400
	// bytes, some of them overhead. A larger broadcast would fit no packet and stay in the queue
	// forever.
	maxBroadcast = 1000
	// If crowd or more broadcasts are queued, new Changes are sent as hints. A hint is a Truncated
	// Change that contains only the new ModSeq.
	crowd = 128
	// maxBroadcasts is the largest number of queued broadcasts.
	maxBroadcasts = 1024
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
	return min(2*(members-1), max(leastSent, retransmit*magnitude))
}

// A broadcast is a frame with one event, sent by gossip.
type broadcast struct {
	about  mailbox.ID // mailbox of the Change; zero for other events, which are never replaced
	line   uint64
	modseq mailbox.ModSeq
	frame  []byte
	sent   int
}

// A broadcastQueue holds the broadcasts for memberlist's packets. memberlist's own loops call the
// method take, so no method blocks.
type broadcastQueue struct {
	members func() int // returns the number of members of the cluster

	mu      sync.Mutex
	waiting []*broadcast // sorted by number of times sent, then by age, the oldest first
	dropped uint64
}

// put adds a broadcast. If replace is true, b is a hint and replaces the older broadcasts about the
// same mailbox. Nothing is lost, because a node that receives a hint asks the store for all missing
// changes.
func (q *broadcastQueue) put(b *broadcast, replace bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if replace && !b.about.IsZero() {
		sameMailbox := func(w *broadcast) bool { return w.about == b.about && w.line == b.line }
		newer := func(w *broadcast) bool { return sameMailbox(w) && w.modseq > b.modseq }
		if slices.ContainsFunc(q.waiting, newer) {
			return
		}
		q.waiting = slices.DeleteFunc(q.waiting, sameMailbox)
	}
	if len(q.waiting) >= maxBroadcasts { // drop the one that was sent most often: most members have it
		q.waiting = q.waiting[:len(q.waiting)-1]
		q.dropped++
	}
	at := len(q.waiting)
	for at > 0 && q.waiting[at-1].sent > b.sent {
		at--
	}
	q.waiting = slices.Insert(q.waiting, at, b)
}

// crowded reports whether Changes should be sent as hints.
func (q *broadcastQueue) crowded() bool {
	waiting, _ := q.figures()
	return waiting >= crowd
}

// take returns frames for one packet. The total size of the frames, plus overhead bytes for each
// frame, is at most limit.
func (q *broadcastQueue) take(overhead, limit int) (frames [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		return nil
	}
	most := copies(q.members())
	n := 0
	for n < len(q.waiting) && overhead+len(q.waiting[n].frame) <= limit {
		limit -= overhead + len(q.waiting[n].frame)
		frames = append(frames, q.waiting[n].frame)
		q.waiting[n].sent++
		n++
	}
	taken := slices.DeleteFunc(slices.Clone(q.waiting[:n]), func(b *broadcast) bool { return b.sent >= most })
	q.waiting = append(q.waiting[n:len(q.waiting):len(q.waiting)], taken...)
	slices.SortStableFunc(q.waiting, func(a, b *broadcast) int { return a.sent - b.sent })
	return frames
}

// hasUnsent reports whether a broadcast was never sent.
func (q *broadcastQueue) hasUnsent() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) > 0 && q.waiting[0].sent == 0
}

// figures returns the numbers of queued and of dropped broadcasts.
func (q *broadcastQueue) figures() (waiting int, dropped uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting), q.dropped
}

// newBroadcast returns a broadcast of an event. If hint is true or the event is too large, a Change
// is shortened to a hint. Then replace is true: a hint may replace older broadcasts about the same
// mailbox. If even the short form is too large, newBroadcast returns nil, and other nodes learn of
// the event from the feed.
func newBroadcast(source, origin, number uint64, e *mailbox.Event, hint bool) (b *broadcast, replace bool) {
	for _, short := range []bool{hint, true} {
		short = short && e.Change != nil
		told := *e
		if short {
			told.Change = &mailbox.Change{
				Mailbox:   e.Mailbox,
				Account:   e.Account,
				Line:      e.Change.Line,
				ModSeq:    e.Change.ModSeq,
				Truncated: true,
			}
		}
		written, err := codec.MessagePack.AppendEvent(nil, &told)
		if err != nil {
			continue
		}
		frame := codec.MessagePack.AppendFrameFrom(nil, source, origin, number, [][]byte{written})
		if len(frame) <= maxBroadcast {
			return asBroadcast(&told, frame), short
		}
	}
	return nil, false
}

func asBroadcast(e *mailbox.Event, frame []byte) *broadcast {
	b := &broadcast{frame: frame}
	if e.Change != nil {
		b.about, b.line, b.modseq = e.Mailbox, e.Change.Line, e.Change.ModSeq
	}
	return b
}
