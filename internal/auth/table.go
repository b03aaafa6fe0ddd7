package auth

import "github.com/starling-mail/starling/internal/base/lru"

// A table is a map of limited length that drops the least recently used value. It has no lock of its
// own: only one goroutine at a time may use it.
type table[K comparable, V any] struct {
	lru.Map[K, V]
	max int64
}

func newTable[K comparable, V any](size int) *table[K, V] { return &table[K, V]{max: int64(size)} }

// at returns the value of k, and adds a zero value if there is none.
func (t *table[K, V]) at(k K) *V { return t.Limited(k, t.max) }
