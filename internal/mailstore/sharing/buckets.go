package sharing

import (
	"hash/maphash"
	"maps"
)

// buckets is a map that a Table shares with the Table before it. It is divided into small maps, so
// that a new Table copies only those that differ.
type buckets[K comparable, V any] []bucket[K, V]

type bucket[K comparable, V any] struct {
	of uint64 // the version of the only Table that may still change m; a pointer would keep all earlier tables
	m  map[K]V
}

const bucketCount = 1024

var seed = maphash.MakeSeed()

func (b buckets[K, V]) at(key K) *bucket[K, V] { return &b[maphash.Comparable(seed, key)%bucketCount] }

// get returns the zero value if the key is missing.
func (b buckets[K, V]) get(key K) (v V) {
	if b != nil {
		v = b.at(key).m[key]
	}
	return v
}

// clone returns a map that can change without an effect on b.
func (b buckets[K, V]) clone() buckets[K, V] {
	c := make(buckets[K, V], bucketCount)
	copy(c, b)
	return c
}

// own returns the small map for a key, which t may change.
func (b buckets[K, V]) own(t *Table, key K) map[K]V {
	at := b.at(key)
	if at.of != t.version {
		m := make(map[K]V, len(at.m)+1)
		maps.Copy(m, at.m)
		at.of, at.m = t.version, m
	}
	return at.m
}
