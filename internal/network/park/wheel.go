package park

import (
	"sync"
	"time"
)

// spokes is the number of lists in the wheel. A deadline more than one turn away is checked once in
// each turn. With DefaultTick a turn takes 128 seconds, so half an hour is fourteen turns.
const spokes = 512

// A wheel holds the deadlines of all parked Spots. Setting a deadline allocates no memory. All
// deadlines share one runtime timer, which is set for the next list that is not empty. So an empty
// wheel has no timer running.
//
// A wake-up leaves the Spot's deadline in the wheel, because the next Park nearly always sets
// another one. If the old deadline passes before that, its number shows that it is no longer valid.
type wheel struct {
	tick  time.Duration
	start time.Time // time of tick 0

	mu     sync.Mutex
	now    uint32 // all lists up to this tick have been checked
	next   uint32 // tick for which alarm is set; 0 if it is not set
	size   int
	alarm  *time.Timer
	closed bool
	lists  [spokes]*Spot // doubly linked; the first Spot has no prev
}

// A timer links a Spot into the wheel. The wheel's mutex guards it.
type timer struct {
	next, prev *Spot
	due        uint32 // tick of the deadline; 0 if not in the wheel
	number     uint32 // the Park to end
}

// set makes t the deadline of s for the Park with this number. The zero time means none. If t has
// passed, set returns false and changes nothing.
func (w *wheel) set(s *Spot, number uint32, t time.Time) bool {
	if t.IsZero() {
		return true // an old deadline in the wheel is void
	}
	if time.Until(t) <= 0 {
		return false
	}
	due := uint32((t.Sub(w.start) + w.tick - 1) / w.tick)
	w.mu.Lock()
	defer w.mu.Unlock()
	s.timer.number = number
	if s.timer.due == due || w.closed {
		return true
	}
	w.unlink(s)
	now := uint32(time.Since(w.start) / w.tick)
	if w.size == 0 {
		w.now = now
	}
	// One tick may have passed since t was compared with the current time.
	due = max(due, now+1)
	w.link(s, due)
	if at := now + 1 + (due-now-1)%spokes; w.next == 0 || at < w.next {
		w.ring(at)
	}
	return true
}

// drop removes s from the wheel.
func (w *wheel) drop(s *Spot) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unlink(s)
}

// ring sets the runtime timer, which calls turn at the given tick. The caller holds w.mu.
func (w *wheel) ring(at uint32) {
	w.next = at
	wait := time.Until(w.start.Add(time.Duration(at) * w.tick))
	if w.alarm == nil {
		w.alarm = time.AfterFunc(wait, w.turn)
	} else {
		w.alarm.Reset(wait)
	}
}

// turn ends the Parks whose deadlines have passed.
func (w *wheel) turn() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	now := uint32(time.Since(w.start) / w.tick)
	for range min(now-w.now, spokes) {
		w.now++
		for s := w.lists[w.now%spokes]; s != nil; {
			following := s.timer.next
			if s.timer.due <= now {
				w.unlink(s)
				s.fire(s.timer.number, Expired)
			}
			s = following
		}
	}
	w.now, w.next = now, 0
	if w.size == 0 {
		return
	}
	at := now + 1
	for w.lists[at%spokes] == nil {
		at++
	}
	w.ring(at)
}

func (w *wheel) link(s *Spot, due uint32) {
	first := &w.lists[due%spokes]
	s.timer.due, s.timer.prev, s.timer.next = due, nil, *first
	if *first != nil {
		(*first).timer.prev = s
	}
	*first = s
	w.size++
}

func (w *wheel) unlink(s *Spot) {
	t := &s.timer
	if t.due == 0 {
		return
	}
	if t.prev != nil {
		t.prev.timer.next = t.next
	} else {
		w.lists[t.due%spokes] = t.next
	}
	if t.next != nil {
		t.next.timer.prev = t.prev
	}
	t.due, t.prev, t.next = 0, nil, nil
	w.size--
}

func (w *wheel) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if w.alarm != nil {
		w.alarm.Stop()
	}
}
