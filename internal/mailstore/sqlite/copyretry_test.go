package sqlite

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2"
	lib "modernc.org/sqlite/lib"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// TestLargeMoveRepeated lets the disk be full for one write during a large MOVE. The store must
// free its reserve and repeat the transaction. All messages must arrive, whichever write fails.
func TestLargeMoveRepeated(t *testing.T) {
	t.Parallel()
	const n = 100
	failed := true
	for nth := int32(1); failed && !t.Failed(); nth++ {
		failed = false // also if -run leaves the subtest out
		t.Run(fmt.Sprint("write ", nth), func(t *testing.T) {
			var left atomic.Int32
			v := newVFS(t, func(op fileOp) int32 {
				if op.kind == "write" && op.file == "mail.db-wal" && left.Add(-1) == 0 {
					return lib.SQLITE_FULL
				}
				return 0
			}, nil)
			s, _, from, to := crowd(t, Options{VFS: v.name, largeCopy: 10}, n)
			left.Store(nth)
			out, err := s.Move(t.Context(), from, to, imap.UIDSet{{Start: 1, Stop: n}})
			if err != nil {
				t.Fatal(err)
			}
			if failed = left.Load() <= 0; !failed && nth <= 2 {
				t.Fatalf("the whole move made only %d writes", nth-left.Load())
			}
			snap := snapshot(t, s, to)
			if got := uidset.Count(snap.UIDs); got != n || snap.Counts.Messages != n || snap.UIDs.String() != out.Dest.String() {
				t.Errorf("%d of %d messages have arrived, %d are counted", got, n, snap.Counts.Messages)
			}
			waitFor(t, func() bool { return leftovers(t, s) == 0 })
			if list := check(t, s, false); len(list) > 0 {
				t.Errorf("check: %+v", list)
			}
		})
	}
}

// TestRepairRepeated lets the disk be full for the first write of a repair. The store must repeat
// the whole transaction.
func TestRepairRepeated(t *testing.T) {
	t.Parallel()
	var left atomic.Int32
	v := newVFS(t, func(op fileOp) int32 {
		if op.kind == "write" && op.file == "mail.db-wal" && left.Add(-1) == 0 {
			return lib.SQLITE_FULL
		}
		return 0
	}, nil)
	s, _, from, _ := crowd(t, Options{VFS: v.name, MaintainEvery: 1 << 40}, 10)
	spoil(t, s, `UPDATE mailboxes SET messages = 7 WHERE id = ?`, from[:])
	left.Store(1)
	if list := check(t, s, true); len(list) != 1 || left.Load() > 0 {
		t.Errorf("repair: %+v", list)
	}
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("after the repair: %+v", list)
	}
}

// TestLargeMoveOnFullDisk: on a full disk, many messages can still be moved to another mailbox.
func TestLargeMoveOnFullDisk(t *testing.T) {
	t.Parallel()
	s, _, from, to := crowd(t, Options{largeCopy: 10}, 100)
	s.reserve.spend()
	if _, err := s.Move(t.Context(), from, to, imap.UIDSet{{Start: 1, Stop: 100}}); err != nil {
		t.Error(err)
	}
	if n := snapshot(t, s, to).Counts.Messages; n != 100 {
		t.Errorf("%d messages have moved", n)
	}
}
