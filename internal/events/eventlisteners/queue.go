package eventlisteners

import (
	"github.com/starling-mail/starling/mailbox"
)

// A loss says which events a listener has missed. A higher value includes the lower ones.
type loss uint8

const (
	noneLost loss = iota
	someLost      // see eventbus.Listener.Lost
	anyLost       // see eventbus.Listener.Compare
)

// A batch has the events for one call of Handle, and the loss that came after them.
type batch struct {
	events []mailbox.Event
	loss   loss
}

// A queue has the events and losses that wait for a listener, in order.
//
// Invariant: only the first batch may lack events, so size also bounds the number of batches.
type queue struct {
	batches []batch
	size    int // of all events
}

// add appends at least one event. With merge, they may join the last batch.
func (q *queue) add(events []mailbox.Event, merge bool) {
	q.size += len(events)
	last := len(q.batches) - 1
	if merge && last >= 0 && q.batches[last].loss == noneLost {
		q.batches[last].events = append(q.batches[last].events, events...)
		return
	}
	q.batches = append(q.batches, batch{events: events})
}

func (q *queue) addLoss(extent loss) {
	if len(q.batches) == 0 {
		q.batches = []batch{{}}
	}
	last := &q.batches[len(q.batches)-1]
	last.loss = max(last.loss, extent)
}

// drop replaces all events by one loss.
func (q *queue) drop() {
	extent := someLost
	for _, b := range q.batches {
		extent = max(extent, b.loss)
	}
	*q = queue{batches: []batch{{loss: extent}}}
}

// take removes the first batch, if there is one.
func (q *queue) take() (first batch, ok bool) {
	if len(q.batches) == 0 {
		return batch{}, false
	}
	first = q.batches[0]
	q.batches[0] = batch{} // frees the events
	q.batches = q.batches[1:]
	q.size -= len(first.events)
	return first, true
}
