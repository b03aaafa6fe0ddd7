package tracker

import (
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// TestIncompletePage: a page of flags that lacks a live message is not cached.
func TestIncompletePage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(3, 0)
		c := openClient(t, w.set, w.store)
		w.tracker().dropCache()
		second := w.store.msgs[2]
		w.store.hook(
			func(string) { delete(w.store.msgs, 2) },
			func(string) { w.store.msgs[2] = second },
		)
		all := imap.UIDSet{{Start: 1, Stop: 3}}
		if rows, err := c.view.Flags(t.Context(), all, nil); err != nil || len(rows) != 2 {
			t.Fatalf("%d rows of an incomplete page, %v", len(rows), err)
		}
		w.store.hook(nil, nil)
		if rows, err := c.view.Flags(t.Context(), all, nil); err != nil || len(rows) != 3 {
			t.Errorf("then %d rows of the complete one, %v", len(rows), err)
		}
	})
}

// TestIncompleteChange: if a Change lacks a new message, the tracker reads all UIDs from the store.
func TestIncompleteChange(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(3, 0)
		c := openClient(t, w.set, w.store)
		incomplete := *w.store.add(1, 0)
		incomplete.Added = nil
		w.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(&incomplete)})
		synctest.Wait()
		c.flush(t, true, 10)
		c.same(t)
	})
}

// TestChangeWithoutItsExpunge: a backend that was restored has fewer messages, and reports no expunge.
func TestChangeWithoutItsExpunge(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(3, 0)
		c := openClient(t, w.set, w.store)
		incomplete := *w.store.expunge(3)
		incomplete.Expunged = nil
		w.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(&incomplete)})
		synctest.Wait()
		c.flush(t, true, 10)
		c.same(t)
	})
}
