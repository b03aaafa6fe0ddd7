package uidset

import (
	"math"
	"testing"

	"github.com/emersion/go-imap/v2"
)

// setOf returns the UIDs above base that the bits stand for.
func setOf(bits uint, base imap.UID) (set imap.UIDSet) {
	for uid := base + 1; bits != 0; uid++ {
		if bits&1 != 0 {
			set.AddNum(uid)
		}
		bits >>= 1
	}
	return set
}

// joinBits is a slow Join.
func joinBits(uids, free uint) uint {
	joined, gap := uids, uint(0)
	for bit := uint(1); bit <= uids; bit <<= 1 {
		if uids&bit == 0 {
			gap |= bit
			continue
		}
		followsMember := uids&(bit-1) != 0
		if followsMember && gap&^free == 0 {
			joined |= gap
		}
		gap = 0
	}
	return joined
}

// TestJoin tries all pairs of sets of the lowest and of the highest UIDs.
func TestJoin(t *testing.T) {
	const width = 7
	for _, base := range []imap.UID{0, math.MaxUint32 - width} {
		for uids := range uint(1 << width) {
			for free := range uint(1 << width) {
				got := Join(setOf(uids, base), setOf(free, base))
				want := setOf(joinBits(uids, free), base)
				if got.String() != want.String() {
					t.Fatalf("Join(%v, %v) = %v, want %v", setOf(uids, base), setOf(free, base), got, want)
				}
			}
		}
	}
}

func TestCover(t *testing.T) {
	if got := Cover(imap.UIDSetNum(3, 5, 6, 9)).String(); got != "3:9" {
		t.Errorf("got %s, want 3:9", got)
	}
}
