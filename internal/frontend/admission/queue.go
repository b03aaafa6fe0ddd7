// Package admission keeps a node from beginning more handshakes and logins than it can finish
// (docs/internals/design/logins.md#overload). Go shares the processors among all goroutines.
// Without a limit, thousands of logins would delay each other, and the connected clients, until all
// time out.
package admission

import (
	"cmp"
	"container/list"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/cputime"
)

const (
	// slotsPerCore is the number of steps that may compute at once.
	slotsPerCore = 4
	// tick is the interval at which slots are taken back from steps that wait, for example for a backend or a
	// silent client. While the processors have spare time, all steps are waiting.
	tick = time.Millisecond
	// Without spare time, the oldest reclaimedPerCore steps lose their slots once in busyTicks. So logins get
	// a share of a node that connected clients saturate. Unlike a clock, ticks slow down with the process.
	busyTicks        = 6
	reclaimedPerCore = 2
	// standingWait is the wait from which the newest client goes first. The oldest ones are about to give up.
	standingWait = time.Second
	// maxPriority keeps urgent work that waits for a hung server from stopping the logins of a busy node.
	maxPriority = 2 * time.Second
)

// A Step is a part of a login that takes much CPU time, such as a TLS handshake or the check of credentials.
type Step uint8

// The steps, by priority.
const (
	LaterStep Step = iota // of a client that has had a turn already
	FirstStep
)

// ErrOverloaded means that a client has waited in vain.
var ErrOverloaded = errors.New("the node has too little CPU time for its logins")

// A Queue decides when steps begin. Any number of goroutines may use it. A nil Queue lets all begin at once.
type Queue struct {
	slotsPerCore int
	measure      func() load // called with mu held; nil: steps keep their slots

	mu        sync.Mutex
	cores     coreEstimate
	waiting   [FirstStep + 1]list.List     // of *Turn, by Step, the oldest first
	holders   list.List                    // of each *Turn with a slot, the oldest first
	urgent    int                          // calls of Prioritize that are in effect
	unchecked [FirstStep + 1]*list.Element // where sweep continues; nil: at the front
	ticks     uint64                       // so far
	ticking   bool
	lastShare time.Duration // the CPU time when takeShare last returned true
}

// New returns a Queue for steps that compute briefly, and may wait for long.
func New() *Queue {
	cores := coreEstimate{cpuTime: cputime.Used, limit: runtime.GOMAXPROCS(0)}
	return &Queue{slotsPerCore: slotsPerCore, cores: cores, measure: newLoadReader()}
}

// NewCPUBound returns a Queue for steps that only compute. One runs for each core, but no more than limit.
func NewCPUBound(limit int) *Queue {
	return &Queue{slotsPerCore: 1, cores: coreEstimate{cpuTime: cputime.Used, limit: limit}}
}

// HasWaiting reports whether any client waits.
func (q *Queue) HasWaiting() bool {
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.countWaiting() > 0
}

// Overdue returns the number of waiting clients, or 0 if none has waited for long.
func (q *Queue) Overdue() int {
	if q == nil {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if longestWait(&q.waiting[LaterStep]) < standingWait && longestWait(&q.waiting[FirstStep]) < standingWait {
		return 0
	}
	return q.countWaiting()
}

// Prioritize gives the caller's work priority over the logins of an overloaded node, until done is called or
// maxPriority has passed. Meanwhile steps begin only if the processors have spare time.
func (q *Queue) Prioritize() (done func()) {
	if q.Overdue() == 0 {
		return func() {}
	}
	q.addUrgent(1)
	done = sync.OnceFunc(func() { q.addUrgent(-1) })
	time.AfterFunc(maxPriority, done)
	return done
}

func (q *Queue) addUrgent(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.urgent += n
	q.admit()
}

func (q *Queue) add(t *Turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	t.element = q.waiting[t.step].PushBack(t)
	q.admit()
	q.sweep(t.step)
}

// release frees the slot of a turn, if it has one.
func (q *Queue) release(t *Turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.slot != nil {
		q.holders.Remove(t.slot) // does nothing the second time
	}
	q.admit()
}

func (q *Queue) onTick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ticking = false
	q.ticks++
	if q.measure != nil {
		q.reclaimFromWaiting()
	}
	q.admit()
	q.sweep(LaterStep)
	q.sweep(FirstStep)
}

// reclaimFromWaiting frees the slots of steps that do not seem to compute. mu is held.
func (q *Queue) reclaimFromWaiting() {
	load := q.measure()
	cores := min(q.cores.current(), load.processors)
	switch {
	case load.hasSpareTime(cores):
		q.reclaim(q.holders.Len())
		q.fillSlots() // also beside urgent work
	case q.ticks%busyTicks == 0 && q.takeShare(load):
		q.reclaim(reclaimedPerCore * cores)
	}
}

// takeShare reports whether each running goroutine has had the CPU time of busyTicks since the last share.
// With more processors than cores, an idle one keeps ticking however slow the others are. mu is held.
func (q *Queue) takeShare(l load) bool {
	used, known := q.cores.cpuTime()
	if known && used-q.lastShare < time.Duration(l.running)*busyTicks*tick {
		return false
	}
	q.lastShare = used
	return true
}

// reclaim frees the slots of the n oldest steps, which continue without them. mu is held.
func (q *Queue) reclaim(n int) {
	for range min(n, q.holders.Len()) {
		q.holders.Remove(q.holders.Front())
	}
}

// sweep checks the oldest waiting turn, and one other. With a timer for each, thousands would wake at once,
// and their clients would all return together. mu is held.
func (q *Queue) sweep(step Step) {
	q.dropIfExpired(q.waiting[step].Front())
	checked := cmp.Or(q.unchecked[step], q.waiting[step].Front())
	if checked != nil {
		q.unchecked[step] = checked.Next()
		q.dropIfExpired(checked)
	}
}

// dropIfExpired ends the wait of e, which may be nil, if its client has left or has waited too long. mu is held.
func (q *Queue) dropIfExpired(e *list.Element) {
	if e == nil {
		return
	}
	t := e.Value.(*Turn)
	switch {
	case t.element != e: // it waits no longer
	case ClientLeft(t.ctx, t.arrived):
		t.endWait(ErrLeft)
	case t.limit > 0 && time.Since(t.arrived) >= t.limit:
		t.endWait(ErrOverloaded)
	}
}

// admit fills the free slots, unless there is urgent work, and schedules a tick if slots are scarce. mu is held.
func (q *Queue) admit() {
	if q.urgent == 0 {
		q.fillSlots()
	}
	scarce := q.countWaiting() > 0 || q.measure != nil && q.holders.Len() > q.slots()/2
	if scarce && !q.ticking {
		q.ticking = true
		time.AfterFunc(tick, q.onTick)
	}
}

// fillSlots begins a step for each free slot. mu is held.
func (q *Queue) fillSlots() {
	for range min(q.slots()-q.holders.Len(), q.countWaiting()) {
		t := q.next()
		t.slot = q.holders.PushBack(t)
		t.endWait(nil)
	}
}

func (q *Queue) slots() int { return q.slotsPerCore * q.cores.current() }

// next returns the next one of the waiting turns, of which there must be one. mu is held.
func (q *Queue) next() *Turn {
	waiting := &q.waiting[LaterStep]
	if waiting.Len() == 0 {
		waiting = &q.waiting[FirstStep]
	}
	next := waiting.Front()
	if longestWait(waiting) >= standingWait {
		next = waiting.Back()
	}
	return next.Value.(*Turn)
}

func (q *Queue) countWaiting() int { return q.waiting[LaterStep].Len() + q.waiting[FirstStep].Len() }

// longestWait returns the time for which the first turn of a list has waited, or 0 without one.
func longestWait(turns *list.List) time.Duration {
	if turns.Len() == 0 {
		return 0
	}
	return time.Since(turns.Front().Value.(*Turn).arrived)
}
