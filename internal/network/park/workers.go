package park

import (
	"sync"
	"sync/atomic"
)

// waitingWorkers limits the goroutines that wait for work.
const waitingWorkers = 64

// workers run the owners of woken sockets. When an owner has parked its connection, its goroutine
// waits for the next wake-up. Its stack is large enough for that, while the stack of a new goroutine
// must first grow step by step, and each step copies it.
type workers struct {
	next    chan wakeUp // without room, so only a waiting worker receives
	waiting atomic.Int32
	closed  chan struct{}
	closing sync.Once
}

// A wakeUp is a call of Spot.wake.
type wakeUp struct {
	spot *Spot
	why  Reason
}

// start calls u.spot.wake on another goroutine.
func (w *workers) start(u wakeUp) {
	select {
	case w.next <- u:
	default:
		go w.work(u)
	}
}

func (w *workers) work(u wakeUp) {
	for {
		u.spot.wake(u.why)
		if w.waiting.Add(1) > waitingWorkers {
			w.waiting.Add(-1)
			return
		}
		select {
		case u = <-w.next:
			w.waiting.Add(-1)
		case <-w.closed:
			return
		}
	}
}

// close ends the waiting workers, and each other worker after its work.
func (w *workers) close() { w.closing.Do(func() { close(w.closed) }) }
