package tracker

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// TestStats: a gap, its repair, a comparison and a failure each raise the right count.
func TestStats(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(5, 0)
		c := openClient(t, w.set, w.store)
		want := Stats{Trackers: 1, Views: 1, Loads: 1}
		check := func(what string) {
			t.Helper()
			got := w.set.Stats()
			got.Bytes = 0
			if got != want {
				t.Fatalf("after %s: %+v, want %+v", what, got, want)
			}
		}
		check("opening")

		w.network = nil
		w.store.expunge(2)
		w.store.add(1, 0)
		w.deliver(1)
		want.Gaps = 1
		check("a gap")
		synctest.Sleep(time.Second)
		want.Repairs = 1
		check("its repair")

		w.store.expunge(3)
		w.store.trim() // the expunge log is too short now
		w.set.trackers[w.store.box].lost()
		synctest.Sleep(time.Second)
		want.Lost, want.Repairs, want.Resyncs = 1, 2, 1
		check("a loss and a comparison")

		w.store.fail(&mailbox.Error{Kind: mailbox.Unavailable, Op: "read", Err: errors.New("away")})
		w.set.trackers[w.store.box].lost()
		synctest.Sleep(50 * time.Millisecond)
		want.Lost, want.Repairs, want.Failed = 2, 3, 1
		check("a failure")
		w.store.fail(nil)
		synctest.Sleep(time.Minute)

		c.view.Close()
		if s := w.set.Stats(); s.Views != 0 || s.Trackers != 1 || s.Bytes == 0 {
			t.Errorf("when nobody watches: %+v", s)
		}
	})
}
