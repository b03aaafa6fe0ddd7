package uidset

import (
	"math"
	"math/bits"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
)

// width is the number of UIDs of which the tests try all sets. The bits of a uint are their model.
const width = 6

// A window is the UID before those of a set.
type window imap.UID

var windows = []window{0, math.MaxUint32 - width}

func (w window) list(members uint) (uids []imap.UID) {
	for i := range imap.UID(width) {
		if members&(1<<i) != 0 {
			uids = append(uids, imap.UID(w)+1+i)
		}
	}
	return uids
}

func (w window) set(members uint) (set imap.UIDSet) {
	set.AddNum(w.list(members)...)
	return set
}

func TestAllPairsOfSets(t *testing.T) {
	for _, w := range windows {
		for a := range uint(1 << width) {
			for b := range uint(1 << width) {
				x, y := w.set(a), w.set(b)
				check := func(function string, got imap.UIDSet, want uint) {
					if !slices.Equal(got, w.set(want)) {
						t.Fatalf("%s of %v and %v is %#v, want %v", function, x, y, got, w.set(want))
					}
				}
				check("Intersect", Intersect(x, y), a&b)
				check("Subtract", Subtract(x, y), a&^b)
				check("Merge", Merge(slices.Concat(x, y)), a|b)
				if got := Overlap(x, y); got != (a&b != 0) {
					t.Fatalf("Overlap(%v, %v) = %v", x, y, got)
				}
			}
		}
	}
}

func TestAllSets(t *testing.T) {
	for _, w := range windows {
		for a := range uint(1 << width) {
			set := w.set(a)
			if !slices.Equal(List(set), w.list(a)) || int(Count(set)) != bits.OnesCount(a) {
				t.Fatalf("%v has the list %v and the count %d", set, List(set), Count(set))
			}
			for n := range imap.UID(width + 1) {
				if got := Above(set, imap.UID(w)+n); !slices.Equal(got, w.set(a>>n<<n)) {
					t.Fatalf("Above(%v, %d) = %#v", set, imap.UID(w)+n, got)
				}
			}
			for size := 1; size <= width; size++ {
				got := slices.Collect(Chunks(set, uint32(size)))
				want := slices.Collect(slices.Chunk(w.list(a), size))
				same := func(chunk imap.UIDSet, uids []imap.UID) bool { return slices.Equal(List(chunk), uids) }
				if !slices.EqualFunc(got, want, same) {
					t.Fatalf("Chunks(%v, %d) are %v", set, size, got)
				}
			}
			for range Chunks(set, 1) {
				break // Go panics if the iterator continues
			}
		}
	}
}

func TestIntersectWithAdjacentRanges(t *testing.T) {
	a := imap.UIDSet{{Start: 1, Stop: 2}, {Start: 3, Stop: 3}}
	b := imap.UIDSet{{Start: 2, Stop: 3}}
	for _, got := range []imap.UIDSet{Intersect(a, b), Intersect(b, a)} {
		if !slices.Equal(List(got), []imap.UID{2, 3}) {
			t.Errorf("got %v, want 2:3", got)
		}
	}
}
