package msn

import (
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
)

const blockSize = 1 << blockShift

// spaced returns an Index with n UIDs: step, 2*step, and so on.
func spaced(n int, step imap.UID) *Index {
	x := new(Index)
	for i := range imap.UID(n) {
		x.Add((i + 1) * step)
	}
	return x
}

// TestEachUID asks for every UID of a list, of several lists and of a bitmap, and for its neighbours.
func TestEachUID(t *testing.T) {
	for _, x := range []*Index{spaced(5, 2), spaced(2*maxSparse, 200), spaced(2*maxSparse, 3)} {
		model := naiveIndex(x.AppendUIDs(nil))
		for i, member := range model {
			for uid := member - 1; uid <= member+1; uid++ {
				if x.Rank(uid) != model.rank(uid) || x.Contains(uid) != slices.Contains(model, uid) {
					t.Fatalf("UID %d: got the rank %d, and Contains is %v", uid, x.Rank(uid), x.Contains(uid))
				}
			}
			var got []imap.UID
			for uid := range x.All() {
				got = append(got, uid)
				if uid == member {
					break
				}
			}
			if !slices.Equal(got, model[:i+1]) {
				t.Fatalf("up to %d: got %v", member, got)
			}
		}
	}
}

func TestListBecomesBitmap(t *testing.T) {
	for n, want := range map[int]bool{maxSparse: false, maxSparse + 1: true} {
		if got := spaced(n, 1).segs[0].bitmap != nil; got != want {
			t.Errorf("%d UIDs: bitmap is %v", n, got)
		}
	}
}

func TestBitmapBecomesList(t *testing.T) {
	for blocks, want := range map[imap.UID]uint32{2: 32, 10: maxThin} {
		x := spaced(int(blocks*blockSize-1), 1)
		for uid := imap.UID(1); x.segs[0].bitmap != nil; uid++ {
			x.Remove(uid)
		}
		if x.Len() != want {
			t.Errorf("a bitmap of %d blocks has become a list with %d UIDs, want %d", blocks, x.Len(), want)
		}
	}
}

func TestSegmentsGrow(t *testing.T) {
	for emptyBlocks, want := range map[imap.UID]int{maxGap: 1, maxGap + 1: 2} {
		x := spaced(blockSize-1, 1)
		x.Add((emptyBlocks + 1) * blockSize)
		if len(x.segs) != want {
			t.Errorf("after %d empty blocks: got %d segments, want %d", emptyBlocks, len(x.segs), want)
		}
	}
	x := spaced(1, 9*blockSize)
	x.Add(1)
	if len(x.segs) != 1 {
		t.Errorf("a UID before a list: got %d segments, want 1", len(x.segs))
	}
}

func TestShortListsAreJoined(t *testing.T) {
	const step = 2 * blockSize
	for second, want := range map[int]uint32{10: minList - 1 + 10, 70: maxThin} {
		x := spaced(maxSparse+second, step)
		for uid := imap.UID(step); len(x.segs) > 1; uid += step {
			x.Remove(uid)
		}
		if x.Len() != want {
			t.Errorf("beside a list of %d: joined with %d UIDs, want %d", second, x.Len(), want)
		}
	}
}

func TestListIsNotJoinedWithBitmap(t *testing.T) {
	const first = 10 * blockSize
	for _, uid := range []imap.UID{1, 2 * first} {
		var x Index
		x.AddRange(first, first+maxSparse)
		for removed := range imap.UID(maxSparse - minList) {
			x.Remove(first + removed)
		}
		x.AddRange(uid, uid+1)
		x.Remove(uid)
		if len(x.segs) != 2 {
			t.Errorf("with the UID %d: got %d segments, want a bitmap and a list", uid+1, len(x.segs))
		}
	}
}

func TestViewAtItsEnds(t *testing.T) {
	x := spaced(3, 1)
	var v View
	v.Raise(x)
	x.Add(4)
	v.Expunged(0)
	if v.HasPending() {
		t.Error("UID 0 is pending")
	}
	if uid, live, ok := v.UID(x, 0); uid != 0 || live || ok {
		t.Errorf("message 0: got %d, %v, %v", uid, live, ok)
	}
	if got := v.ReachUIDs(x, imap.UIDSetNum(4)); got != nil {
		t.Errorf("got %v for a UID that the client was not told of", got)
	}

	for uid := imap.UID(1); uid <= 3; uid++ {
		x.Remove(uid)
		v.Expunged(uid)
	}
	for n := range v.TakeExpunges(x).Numbers() {
		if n != 3 {
			t.Errorf("the first EXPUNGE has the number %d, want 3", n)
		}
		break
	}
	if got := v.ReachUIDs(x, imap.UIDSet{{Start: 1}}); got != nil {
		t.Errorf("got %v for 1:* without messages", got)
	}
}
