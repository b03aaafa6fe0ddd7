package cluster

// A sequence tracks the numbers of the events from one other node. Gaps in the numbers show lost
// events.
//
// Invariant: if known is true, every event of this instance and epoch with a number below next was
// received or reported as lost.
type sequence struct {
	known    bool
	instance uint64
	epoch    uint64 // identifies the sender's queue for this node; a new queue starts new numbers
	next     uint64
}

// open begins a stream. It reports whether events before the first one are, or may be, missing.
func (n *sequence) open(instance, epoch, first uint64) (lost bool) {
	lost = !n.known || n.instance != instance || n.epoch != epoch || n.next != first
	*n = sequence{known: true, instance: instance, epoch: epoch, next: first}
	return lost
}

// frame accepts a frame of the stream. The result lost means that events before this frame are
// missing. The result fresh is false if the frame repeats received events.
func (n *sequence) frame(first, next uint64) (lost, fresh bool) {
	if first < n.next || next < first {
		return false, false
	}
	lost = first > n.next
	n.next = next
	return lost, true
}
