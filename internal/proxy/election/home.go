package election

import (
	"encoding/binary"
	"hash/fnv"

	"github.com/starling-mail/starling/mailbox"
)

// maxLeaders limits the mailboxes whose leaders a home records. Further claims all win.
const maxLeaders = 1 << 21

// A home is a node that takes claims.
type home struct {
	name string
	hash uint64 // of the name
}

func newHome(name string) home {
	h := fnv.New64a()
	h.Write([]byte(name))
	return home{name: name, hash: mix(h.Sum64())}
}

// weight is pseudo-random, and the same on all nodes and in all versions.
func (h home) weight(box mailbox.ID) uint64 {
	first := binary.LittleEndian.Uint64(box[:8])
	second := binary.LittleEndian.Uint64(box[8:])
	return mix(mix(h.hash^first) ^ second)
}

// mix is the finalizer of SplitMix64: each bit of the result depends on all of x.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// homeOf returns the node with the highest weight for a mailbox. mu is held.
func (e *Election) homeOf(box mailbox.ID) string {
	var best string
	var highest uint64
	for _, h := range e.homes {
		weight := h.weight(box)
		if weight >= highest {
			best = h.name
			highest = weight
		}
	}
	return best
}

// grant decides on a claim, and returns the leader. mu is held.
func (e *Election) grant(from string, claim entry) string {
	previous, taken := e.leaders[claim.box]
	switch {
	case !taken && len(e.leaders) >= maxLeaders:
	case !taken, previous == from:
		e.leaders[claim.box] = from
	case previous != claim.node:
		return previous
	default:
		e.leaders[claim.box] = from
		e.send(previous, entry{op: opReclaim, box: claim.box}) // it may only be slow
	}
	return from
}

// release ends a node's claim, if it has won. mu is held.
func (e *Election) release(from string, box mailbox.ID) {
	if e.leaders[box] == from {
		delete(e.leaders, box)
	}
}
