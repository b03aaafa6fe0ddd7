package sqlite

import (
	"maps"
	"sync"
)

// A boxLock protects the mailboxes of a large change, which consists of several short transactions
// (slices). Other requests run between the slices. If they want to change one of these mailboxes,
// they wait for the end of the lock. Reading continues.
type boxLock struct {
	done  chan struct{} // closed at its end
	ended bool          // guarded by boxLocks.mu
}

func newBoxLock() *boxLock { return &boxLock{done: make(chan struct{})} }

// boxLocks has the current lock of each mailbox.
type boxLocks struct {
	mu sync.Mutex
	by map[int64]*boxLock // by mailboxes.box
}

// take gives a lock either all of the boxes or none. If another lock has one of them, take returns
// that one. A lock that has ended gets no boxes, because its caller no longer waits. Only the
// writer's goroutine calls take. If a transaction runs again, it calls take again, for the same
// boxes.
func (l *boxLocks) take(lock *boxLock, boxes ...int64) (other *boxLock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, num := range boxes {
		if other := l.by[num]; other != nil && other != lock {
			return other
		}
	}
	if lock.ended {
		return nil
	}
	if l.by == nil {
		l.by = make(map[int64]*boxLock)
	}
	for _, num := range boxes {
		l.by[num] = lock
	}
	return nil
}

// of returns the lock that has a box, or nil.
func (l *boxLocks) of(num int64) *boxLock {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.by[num]
}

// end releases the boxes of lock. It may be called again, and for a lock that has no boxes.
func (l *boxLocks) end(lock *boxLock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lock.ended {
		return
	}
	maps.DeleteFunc(l.by, func(_ int64, by *boxLock) bool { return by == lock })
	lock.ended = true
	close(lock.done)
}

// A lockedError makes a request wait for the end of a lock. The request was rolled back.
type lockedError struct{ by *boxLock }

func (lockedError) Error() string { return "another change of the mailbox is in progress" }
