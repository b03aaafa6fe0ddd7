package sqlite

import (
	"maps"
	"sync"
)

// A hold protects the mailboxes of a large change, which consists of several short transactions
// (slices). Other requests run between the slices. If they want to change one of these mailboxes,
// they wait for the end of the hold. Reading continues.
type hold struct {
	done  chan struct{} // closed at its end
	ended bool          // guarded by holds.mu
}

// holds has the current hold of each mailbox.
type holds struct {
	mu sync.Mutex
	by map[int64]*hold // by mailboxes.box
}

// take gives h either all of the boxes or none. If another hold has one of them, take returns that
// hold. If h has ended, it gets no boxes, because its caller no longer waits. Only the writer's
// goroutine calls take. If a transaction runs again, it calls take again, for the same boxes.
func (l *holds) take(h *hold, boxes ...int64) (other *hold) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, num := range boxes {
		if other := l.by[num]; other != nil && other != h {
			return other
		}
	}
	if h.ended {
		return nil
	}
	if l.by == nil {
		l.by = make(map[int64]*hold)
	}
	for _, num := range boxes {
		l.by[num] = h
	}
	return nil
}

// of returns the hold that has a box, or nil.
func (l *holds) of(num int64) *hold {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.by[num]
}

// end releases the boxes of h. It may be called again, and for a hold that has no boxes.
func (l *holds) end(h *hold) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.ended {
		return
	}
	maps.DeleteFunc(l.by, func(_ int64, by *hold) bool { return by == h })
	h.ended = true
	close(h.done)
}

// A heldError makes a request wait for the end of a hold. The request was rolled back.
type heldError struct{ by *hold }

func (heldError) Error() string { return "another change of the mailbox is in progress" }
