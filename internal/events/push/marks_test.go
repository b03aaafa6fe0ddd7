package push

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/mailstore"
)

// scanCounter counts the scans of all devices.
type scanCounter struct {
	mailstore.Entries
	scans atomic.Int64
}

func (c *scanCounter) EachEntry(ctx context.Context, kind string) iter.Seq2[mailstore.Entry, error] {
	if kind == devicesEntry {
		c.scans.Add(1)
	}
	return c.Entries.EachEntry(ctx, kind)
}

func TestFailuresReadOnlySuspendedDevices(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.must(w.suspend(w.Context(), w.user.Account, AccountReplaced, func(*Device) bool { return true }))
		counter := &scanCounter{Entries: w.entries}
		o := w.o
		o.Entries = counter
		other := New(o)
		defer other.Close()
		if list := other.Failures(w.Context()); len(list) != 1 || counter.scans.Load() != 0 {
			w.Errorf("%+v, after %d scans of all devices", list, counter.scans.Load())
		}
	})
}

// TestSuspensionsOfEarlierRelease: its nodes change devices without regard to marks.
func TestSuspensionsOfEarlierRelease(t *testing.T) {
	for name, notice := range map[string]func(*world){
		"beside it": func(w *world) { w.pass(reviewEvery + suspensionsLife) },
		"after an upgrade": func(w *world) {
			w.Close()
			w.Service = w.node(w.o)
			synctest.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.ntfy("t", "")
				synctest.Wait()
				w.wantFailure("")
				w.must(w.editDevices(w.Context(), w.user.Account, func(d *Device) { d.Suspended = AccountReplaced }))
				notice(w)
				w.wantFailure("suspended")

				w.must(w.editDevices(w.Context(), w.user.Account, (*Device).resume))
				w.pass(suspensionsLife)
				w.wantFailure("")
				notice(w)
				if marks := w.entries.list(markEntry); len(marks) > 0 {
					w.Errorf("marks are left: %v", marks)
				}
			})
		})
	}
}

func TestMarkOfNewSuspensionStays(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.must(w.suspend(w.Context(), w.user.Account, AccountReplaced, func(*Device) bool { return true }))
		w.must(w.removeMark(w.Context(), w.user.Account))
		w.wantFailure("suspended")
	})
}
