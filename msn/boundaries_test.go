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

// TestGrowingMailbox adds single messages, in one list, in several lists and in a bitmap.
func TestGrowingMailbox(t *testing.T) {
	for _, step := range []imap.UID{1, 200} {
		var x Index
		var v View
		for n := uint32(1); n <= 5*maxSparse; n++ {
			uid := imap.UID(n) * step
			x.Add(uid)
			if exists, changed := v.Raise(&x); exists != n || !changed {
				t.Fatalf("after UID %d: got %d EXISTS, and changed is %t", uid, exists, changed)
			}
			if got, _, _ := v.UID(&x, n); got != uid {
				t.Fatalf("message %d has the UID %d, want %d", n, got, uid)
			}
			if _, exists := x.UID(n + 1); exists {
				t.Fatalf("there is a message after %d", n)
			}
			if got := v.ReachUIDs(&x, imap.UIDSetNum(uid)); !got.Contains(uid) {
				t.Fatalf("UID %d is not in %v", uid, got)
			}
			if got, beyond := v.Reach(&x, imap.SeqSetNum(n+1)); len(got) > 0 || !beyond {
				t.Fatalf("message %d of %d: got %v, and beyond is %t", n+1, n, got, beyond)
			}
		}
	}
}

func TestCloneSharesNoList(t *testing.T) {
	x := spaced(3, 2)
	x.Add(7)
	clone := x.Clone()
	x.Add(8)
	clone.Add(9)
	if got := x.AppendUIDs(nil); !slices.Equal(got, []imap.UID{2, 4, 6, 7, 8}) {
		t.Errorf("the original has %v", got)
	}
}

// TestBytesGrowWithMessages: the tracker's budget depends on it.
func TestBytesGrowWithMessages(t *testing.T) {
	const messages = 10_000
	for step, least := range map[imap.UID]int{1: messages / 8, 200: 2 * messages} {
		if got := spaced(messages, step).Bytes(); got < least {
			t.Errorf("with gaps of %d: got %d bytes, want at least %d", step, got, least)
		}
	}
}
