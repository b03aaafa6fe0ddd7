package lru

import (
	"sync"
	"time"
)

// An Expiring keeps up to Max values, each for the time Life. Any number of goroutines may use it.
type Expiring[K comparable, V any] struct {
	Life time.Duration
	Max  int

	mu     sync.Mutex
	values Map[K, dated[V]]
}

type dated[V any] struct {
	value V
	until time.Time
}

// Get returns the value of k, unless there is none or it has expired.
func (e *Expiring[K, V]) Get(k K) (value V, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if d := e.values.Get(k); d != nil && time.Now().Before(d.until) {
		return d.value, true
	}
	return value, false
}

// Put sets the value of k. It does nothing unless Life is positive.
func (e *Expiring[K, V]) Put(k K, value V) {
	if e.Life <= 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	*e.values.At(k, 1) = dated[V]{value, time.Now().Add(e.Life)}
	if e.values.Size() > int64(e.Max) {
		e.values.RemoveOldest()
	}
}

// Remove removes the value of k, if there is one.
func (e *Expiring[K, V]) Remove(k K) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.values.Remove(k)
}

// RemoveFunc removes the values whose keys match. It looks at all keys.
func (e *Expiring[K, V]) RemoveFunc(match func(K) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for k := range e.values.All() {
		if match(k) {
			e.values.Remove(k)
		}
	}
}
