package status

import (
	"slices"
	"time"
)

// maxClockSkew is far more than synchronised clocks differ.
const maxClockSkew = time.Minute

// ClockFacts are the signs that the node's clock is wrong.
type ClockFacts struct {
	Peers []PeerClock // of the other nodes that have told their time
	// LastSeenAhead is a time that the store's cleanup has seen, although it is days ahead now.
	LastSeenAhead time.Time
}

// A PeerClock is the difference between another node's clock and this node's.
type PeerClock struct {
	Node        string
	Ahead       time.Duration // negative: behind
	Uncertainty time.Duration // of Ahead, in both directions
}

// NewPeerClock compares a time that a node has told with the times of the question and of the answer.
func NewPeerClock(node string, told, asked, answered time.Time) PeerClock {
	half := answered.Sub(asked) / 2
	return PeerClock{Node: node, Ahead: told.Sub(asked.Add(half)), Uncertainty: half}
}

func (c *checker) checkClock() {
	if peer, found := c.Clock.betterPeer(); found {
		direction := "behind"
		if peer.Ahead < 0 {
			direction = "ahead of"
		}
		const text = "The clock of node %s is %s %s that of node %s."
		c.add(newProblem(ClockWrong, "cluster", text, c.Node, Span(peer.Ahead.Abs()+peer.Uncertainty), direction, peer.Node))
	}
	if seen := c.Clock.LastSeenAhead; !seen.IsZero() {
		const text = "The clock of node %s is %s behind the last time that the cleanup has seen."
		p := newProblem(ClockWrong, "store", text, c.Node, Span(seen.Sub(c.Time)))
		p.Impact = "Mail and users that are deleted now expire early once the clock is corrected."
		p.Remedy = "Correct the clock. If it is right, do nothing: this warning ends within three days."
		c.add(p.because("it shows " + c.Time.UTC().Format(time.DateOnly) + ", after " + seen.UTC().Format(time.DateOnly)))
	}
}

// betterPeer returns a node whose clock differs too much from this node's, unless that clock is the
// one that is further from the median. So one wrong clock among three is the problem of its node alone.
func (f ClockFacts) betterPeer() (peer PeerClock, found bool) {
	offsets := []time.Duration{0}
	for _, p := range f.Peers {
		offsets = append(offsets, p.Ahead)
	}
	slices.Sort(offsets)
	median := offsets[(len(offsets)-1)/2]/2 + offsets[len(offsets)/2]/2
	const tie = time.Second // otherwise each of two nodes could blame the other
	for _, p := range f.Peers {
		differs := p.Ahead.Abs()-p.Uncertainty > maxClockSkew
		if differs && (p.Ahead-median).Abs() <= median.Abs()+tie {
			return p, true
		}
	}
	return PeerClock{}, false
}
