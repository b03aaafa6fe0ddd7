// Package latency counts durations in a few fixed buckets. Counting takes neither a lock nor an
// allocation, so that every command of every client can be counted. Snapshot returns the counts.
package latency

import (
	"strconv"
	"sync/atomic"
	"time"
)

// bounds are the inclusive upper limits of the buckets. One more bucket counts all longer
// durations.
var bounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second, 30 * time.Second,
}

// A Histogram counts durations. The zero value is ready for use, from any number of goroutines.
type Histogram struct {
	counts [len(bounds) + 1]atomic.Uint64
	sum    atomic.Int64
}

// Observe counts one duration.
func (h *Histogram) Observe(d time.Duration) {
	i := 0
	for i < len(bounds) && d > bounds[i] {
		i++
	}
	h.counts[i].Add(1)
	h.sum.Add(int64(d))
}

// A Snapshot is a copy of a Histogram's counts. A duration that is observed during the copy may be
// missing in Counts or in Sum.
type Snapshot struct {
	Counts [len(bounds) + 1]uint64 // durations in each bucket; the last bucket is for those above all bounds
	Sum    time.Duration           // of all durations
}

// Snapshot returns the current counts.
func (h *Histogram) Snapshot() (s Snapshot) {
	for i := range h.counts {
		s.Counts[i] = h.counts[i].Load()
	}
	s.Sum = time.Duration(h.sum.Load())
	return s
}

// Count returns the number of durations.
func (s Snapshot) Count() (n uint64) {
	for _, c := range s.Counts {
		n += c
	}
	return n
}

// Cumulative calls f for each bucket but the last, in order. The arguments are the upper bound of
// the bucket, and the number of durations up to this bound.
func (s Snapshot) Cumulative(f func(bound time.Duration, count uint64)) {
	var n uint64
	for i, b := range bounds {
		n += s.Counts[i]
		f(b, n)
	}
}

// Add returns the durations of both snapshots.
func (s Snapshot) Add(other Snapshot) Snapshot {
	for i, n := range other.Counts {
		s.Counts[i] += n
	}
	s.Sum += other.Sum
	return s
}

// Sub returns the durations that were observed after an earlier snapshot. No count falls below 0.
func (s Snapshot) Sub(earlier Snapshot) Snapshot {
	for i, n := range earlier.Counts {
		s.Counts[i] -= min(n, s.Counts[i])
	}
	s.Sum = max(s.Sum-earlier.Sum, 0)
	return s
}

// Above returns the number of durations that are known to be longer than d. It is exact if d is the
// bound of a bucket.
func (s Snapshot) Above(d time.Duration) (n uint64) {
	for i, bound := range bounds {
		if bound >= d {
			n += s.Counts[i+1]
		}
	}
	return n
}

// Overflow is the result of Percentile for durations above all bounds.
const Overflow = time.Minute

// Percentile returns the smallest bound within which this percentage of the durations lies, or
// Overflow. It returns 0 if there are no durations.
func (s Snapshot) Percentile(percent uint64) time.Duration {
	needed := (s.Count()*percent + 99) / 100
	if needed == 0 {
		return 0
	}
	var n uint64
	for i, bound := range bounds {
		n += s.Counts[i]
		if n >= needed {
			return bound
		}
	}
	return Overflow
}

// FormatBound returns a result of Percentile as text, such as "≤ 2.5 ms" or "> 30 s".
func FormatBound(bound time.Duration) string {
	switch bound {
	case 0:
		return "–"
	case Overflow:
		return "> " + Format(bounds[len(bounds)-1])
	}
	return "≤ " + Format(bound)
}

// Format returns a duration with three digits, such as "0.25 ms" or "1.2 s".
func Format(d time.Duration) string {
	if d >= 999500*time.Microsecond { // rounds to a second
		return strconv.FormatFloat(d.Seconds(), 'g', 3, 64) + " s"
	}
	return strconv.FormatFloat(d.Seconds()*1000, 'g', 3, 64) + " ms"
}
