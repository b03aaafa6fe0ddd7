// Package admission keeps a node from beginning more handshakes and logins than it can finish (ADR 0100).
// Go shares the processors among all goroutines. Without a limit, thousands of logins would delay each other,
// and the connected clients, until all time out.
package admission

import (
	"cmp"
	"container/list"
	"errors"
	"math/rand/v2"
	"runtime"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/departure"
)

const (
	// slotsPerProcessor is the number of steps that may be in progress while the processors are busy.
	slotsPerProcessor = 4
	// While the processors have spare time, further steps begin in each tick: extraPerProcessor for each.
	tick              = time.Millisecond
	extraPerProcessor = 2
	// Without spare time they begin once in busyTicks. So logins get a share of a node that connected clients
	// saturate, even if slow backends hold all slots. Unlike a clock, ticks slow down with the process.
	busyTicks = 6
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
	slots   int
	measure func() load // called with mu held; nil: there are no ticks

	mu        sync.Mutex
	waiting   [FirstStep + 1]list.List // of *Turn, by Step, the oldest first
	running   int
	urgent    int                          // calls of Prioritize that are in effect
	unchecked [FirstStep + 1]*list.Element // where sweep continues; nil: at the front
	ticks     uint64                       // so far
	ticking   bool
}

// New returns a Queue for the processors of this process.
func New() *Queue {
	processors := runtime.GOMAXPROCS(0)
	samples := []metrics.Sample{{Name: "/sched/gomaxprocs:threads"}, {Name: "/sched/goroutines/runnable:goroutines"}}
	measure := func() load {
		metrics.Read(samples)
		return load{processors: int(samples[0].Value.Uint64()), runnable: int(samples[1].Value.Uint64())}
	}
	return &Queue{slots: slotsPerProcessor * processors, measure: measure}
}

// A load describes the runtime at one moment. Its processors follow the CPU limit and the affinity.
type load struct{ processors, runnable int }

func (l load) hasSpareTime() bool { return l.runnable <= l.processors/4 }

// NewFixed returns a Queue for steps that only compute. No more than slots of them run at once.
func NewFixed(slots int) *Queue { return &Queue{slots: slots} }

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
	q.admit(0)
}

func (q *Queue) add(t *Turn, limit time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	t.element = q.waiting[t.step].PushBack(t)
	q.admit(0)
	if t.element != nil && limit > 0 {
		limit -= rand.N(limit/2 + 1) // clients that have come together must not all return together
		t.timer = time.AfterFunc(limit, func() { t.abort(ErrOverloaded) })
	}
	q.sweep(t.step)
}

// release frees the slot of a turn, if it has one.
func (q *Queue) release(t *Turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.running {
		t.running = false
		q.running--
	}
	q.admit(0)
}

func (q *Queue) onTick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ticking = false
	q.ticks++
	load := q.measure()
	extra := 0
	shareIsDue := q.ticks%busyTicks == 0 && q.urgent == 0
	if shareIsDue || load.hasSpareTime() {
		extra = extraPerProcessor * load.processors
	}
	q.admit(extra)
	q.sweep(LaterStep)
	q.sweep(FirstStep)
}

// sweep checks whether the clients of the oldest waiting turn, and of one other, have left. With a timer for
// each, thousands would wake at once. mu is held.
func (q *Queue) sweep(step Step) {
	q.dropIfLeft(q.waiting[step].Front())
	checked := cmp.Or(q.unchecked[step], q.waiting[step].Front())
	if checked != nil {
		q.unchecked[step] = checked.Next()
		q.dropIfLeft(checked)
	}
}

// dropIfLeft wakes the turn of e, which may be nil, if it waits and its client has left. mu is held.
func (q *Queue) dropIfLeft(e *list.Element) {
	if e == nil {
		return
	}
	t := e.Value.(*Turn)
	if t.element == e && departure.Left(t.ctx, t.arrived) {
		t.endWait(departure.ErrLeft)
	}
}

// admit begins a step for each free slot, and extra ones. mu is held.
func (q *Queue) admit(extra int) {
	free := 0
	if q.urgent == 0 {
		free = max(q.slots-q.running, 0)
	}
	for range min(free+extra, q.countWaiting()) {
		t := q.next()
		t.running = true
		q.running++
		t.endWait(nil)
	}
	if q.countWaiting() > 0 && !q.ticking && q.measure != nil {
		q.ticking = true
		time.AfterFunc(tick, q.onTick)
	}
}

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
