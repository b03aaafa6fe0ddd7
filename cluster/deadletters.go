package cluster

import (
	"bytes"
	"sync"
	"time"
)

// Limits on the stored dead letters: their number, and the bytes of each.
const (
	maxDeadLetters    = 16
	maxDeadLetterSize = 4 << 10
)

// A DeadLetter is an unreadable frame. It is stored so that an operator can find the cause.
type DeadLetter struct {
	At time.Time
	// Name of the node; "gossip" for a broadcast, which may have passed through several nodes.
	From  string
	Error string
	Size  int    // of the whole frame
	Bytes []byte // first bytes of the frame
}

// deadLetters holds the latest unreadable frames.
type deadLetters struct {
	mu   sync.Mutex
	list []DeadLetter
}

// keepDeadLetter stores an unreadable frame. For each node, the log gets at most one line every 10
// seconds (loglimit.Every).
func (n *Node) keepDeadLetter(from string, err error, frame []byte) {
	if ok, since := n.deadLetterLog.Due(from); ok {
		n.log.Warn().Err(err).Str("from", from).Int("size", len(frame)).Int("and_before", since).
			Msg("a frame of another node cannot be read")
	}
	letter := DeadLetter{
		At:    time.Now(),
		From:  from,
		Error: err.Error(),
		Size:  len(frame),
		Bytes: bytes.Clone(frame[:min(len(frame), maxDeadLetterSize)]),
	}
	l := &n.deadLetters
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, letter)
	if len(l.list) > maxDeadLetters {
		l.list = l.list[1:]
	}
}

// DeadLetters returns the latest unreadable frames, the oldest first.
func (n *Node) DeadLetters() []DeadLetter {
	n.deadLetters.mu.Lock()
	defer n.deadLetters.mu.Unlock()
	return append([]DeadLetter(nil), n.deadLetters.list...)
}
