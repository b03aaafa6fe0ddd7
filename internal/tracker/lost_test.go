package tracker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestLost shows that a tracker asks the store after its queue has overflowed, while its Views
// still have the state that the clients know.
func TestLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		bus := eventbus.New(eventbus.Options{Delivery: eventbus.Async, QueueLimit: 2, Log: zerolog.Nop()})
		store := newFakeStore(bus.Publish)
		set := New(Options{Store: store, Bus: bus, Log: zerolog.Nop()})
		defer bus.Close(context.Background())
		defer set.Close()
		store.add(10, 0)
		c := openClient(t, set, store)
		slow := &stuck{make(chan struct{})}
		v, err := set.Open(t.Context(), store.box, slow)
		if err != nil {
			t.Fatal(err)
		}
		for i := range imap.UID(6) {
			store.expunge(i + 2)
			synctest.Wait()
		}
		store.add(1, 0)
		close(slow.release)
		synctest.Sleep(time.Second)
		if bus.Stats().Lost == 0 {
			t.Fatal("nothing was lost")
		}
		c.flush(t, true, 10)
		c.same(t)
		v.Close()
	})
}

// TestExpungeLogTooShort shows that a tracker compares itself with a Snapshot if the store's
// expunge log does not reach back far enough.
func TestExpungeLogTooShort(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(20, 0)
		c := openClient(t, w.set, w.store)
		w.store.expunge(3, 5, 20)
		w.store.flag([]imap.UID{7}, imap.FlagFlagged, "New")
		w.store.trim()
		w.store.expunge(1)
		last := w.store.add(2, 5)
		if err := c.view.Reach(t.Context(), last.ModSeq); err != nil {
			t.Fatal(err)
		}
		if w.store.count("Snapshot") != 2 {
			t.Errorf("%d snapshots, want 2", w.store.count("Snapshot"))
		}
		c.flush(t, false, 4)
		if len(c.msgs) != 22 {
			t.Errorf("the client counts %d messages while expunges are withheld, want 22", len(c.msgs))
		}
		c.flush(t, true, 4)
		c.same(t)
	})
}

// TestGone shows which events end all Views of a mailbox with BYE.
func TestGone(t *testing.T) {
	event := func(kind mailbox.EventKind) func(w *world) {
		return func(w *world) { w.bus.Publish([]mailbox.Event{{Kind: kind, Mailbox: w.store.box}}) }
	}
	for _, tc := range []struct {
		name string
		do   func(w *world)
		want mailbox.Kind // Other: the mailbox stays
	}{
		{"Deleted", event(mailbox.EventDeleted), mailbox.NonExistent},
		{"UIDValidityChanged", event(mailbox.EventUIDValidityChanged), mailbox.NonExistent},
		{"Renamed", event(mailbox.EventRenamed), mailbox.Other},
		{"Subscribed", event(mailbox.EventSubscribed), mailbox.Other},
		{"UIDUsedTwice", func(w *world) { w.store.revive(3); w.deliver(len(w.network) - 1) }, mailbox.Corrupt},
		{"StoreSaysUIDUsedTwice", func(w *world) { w.store.revive(3); w.store.trim(); w.tracker().lost() }, mailbox.Corrupt},
		{"StoreWentBack", func(w *world) { w.store.rewind(); w.tracker().lost() }, mailbox.Corrupt},
		{"StoreSaysRenumbered", func(w *world) {
			w.store.uidValidity++
			w.store.trim()
			w.store.modseq += 9
			w.store.trim()
			w.tracker().lost()
		}, mailbox.NonExistent},
		{"StoreSaysDeleted", func(w *world) {
			w.store.fail(&mailbox.Error{Kind: mailbox.NonExistent})
			w.tracker().lost()
		}, mailbox.NonExistent},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.store.add(5, 0)
				w.store.expunge(3)
				c := openClient(t, w.set, w.store)
				tc.do(w)
				synctest.Sleep(time.Second)
				if tc.want == mailbox.Other {
					c.flush(t, true, 10)
					c.same(t)
					return
				}
				if c.n.Load() == 0 || !c.view.HasNews() {
					t.Error("the session was not told")
				}
				c.flush(t, true, 10)
				if got := mailbox.KindOf(c.update.Gone); got != tc.want {
					t.Errorf("Gone = %v, want %v", c.update.Gone, tc.want)
				}
				if err := c.view.Reach(t.Context(), 100); mailbox.KindOf(err) != tc.want {
					t.Errorf("Reach: %v", err)
				}
				// A new Open gets the current state.
				w.store.fail(nil)
				again := openClient(t, w.set, w.store)
				again.same(t)
				c.view.Close()
				w.store.add(1, 0)
				w.bus.Publish(w.network[len(w.network)-1:])
				again.flush(t, true, 10)
				again.same(t)
			})
		})
	}
}

// TestExpungedEarly shows a backend that reports an expunge too early, so that the answer
// to an earlier request still contains the message. The message stays expunged, and no client gets
// BYE.
func TestExpungedEarly(t *testing.T) {
	for _, answer := range []string{"ChangesSince", "Snapshot"} {
		t.Run(answer, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.store.add(5, 0)
				c := openClient(t, w.set, w.store)
				w.store.flag([]imap.UID{3}, imap.FlagSeen)
				early := *w.network[len(w.network)-1].Change
				early.Expunged = imap.UIDSetNum(3)
				w.store.revive(3) // ChangesSince may list any changed message as added
				if answer == "Snapshot" {
					w.store.trim()
				}
				w.store.hook(nil, func(op string) {
					if op == answer { // the answer is on its way
						w.store.hook(nil, nil)
						w.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(&early)})
						w.store.expunge(3)
					}
				})
				w.tracker().lost()
				synctest.Wait()
				w.bus.Publish(w.network)
				c.flush(t, true, 10)
				c.same(t)
				if c.update.Gone != nil || w.store.count("Snapshot") < 2 {
					t.Errorf("gone: %v, after %d snapshots", c.update.Gone, w.store.count("Snapshot"))
				}
			})
		})
	}
}

// TestExpungedAhead shows a client that has expunged a message on a backend, and is told so before the
// Change arrives. An earlier Change, which still counts the message, must not lead to a Snapshot.
func TestExpungedAhead(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(5, 0)
		c := openClient(t, w.set, w.store)
		snapshots := w.store.count("Snapshot")
		w.network = nil
		w.store.flag([]imap.UID{2}, imap.FlagSeen)
		gone := w.store.expunge(3)
		if err := c.view.ReachChange(t.Context(), &mailbox.Change{Mailbox: gone.Mailbox, Line: gone.Line, Expunged: gone.Expunged}); err != nil {
			t.Fatal(err)
		}
		c.flush(t, true, 10)
		if len(c.msgs) != 4 || c.view.ModSeq() >= gone.Prev {
			t.Errorf("the client has %d messages, want 4; the mod-sequence is %d", len(c.msgs), c.view.ModSeq())
		}
		w.deliver(0)
		w.deliver(1)
		synctest.Wait()
		c.flush(t, true, 10)
		c.same(t)
		if n := w.store.count("Snapshot") - snapshots; n != 0 {
			t.Errorf("%d snapshots were read", n)
		}
	})
}

// TestAddedMeanwhile shows a backend mailbox with two leaders, as in a divided cluster. A
// Snapshot from the second leader is on its way while the first leader reports a new message. The
// Snapshot lacks this message, but no client may be told that it was expunged.
func TestAddedMeanwhile(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(5, 0)
		c := openClient(t, w.set, w.store)
		w.store.newLine()
		told := make(chan struct{})
		w.store.hook(nil, func(op string) {
			if op == "Snapshot" {
				w.store.hook(nil, nil)
				<-told
			}
		})
		w.tracker().lost()
		synctest.Wait()
		first := *w.store.add(1, 0)
		first.Line, first.Prev, first.ModSeq = 1, c.view.ModSeq(), c.view.ModSeq()+1
		w.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(&first)})
		c.flush(t, true, 10)
		if len(c.msgs) != 6 {
			t.Errorf("the client has %d messages before the Snapshot arrives, want 6", len(c.msgs))
		}
		close(told)
		synctest.Wait()
		c.flush(t, true, 10)
		w.bus.Publish(w.network)
		c.flush(t, true, 10)
		c.same(t)
		if c.update.Gone != nil {
			t.Errorf("the session has ended: %v", c.update.Gone)
		}
	})
}

// TestStoreFails shows that calls fail if the store fails, and that the tracker keeps trying while
// it has Views. No View ends.
func TestStoreFails(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.fail(&mailbox.Error{Kind: mailbox.Unavailable})
		if _, err := w.set.Open(t.Context(), w.store.box, &counter{}); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Fatalf("Open: %v", err)
		}
		w.store.fail(nil)
		w.store.add(3, 0)
		c := openClient(t, w.set, w.store)
		w.network = nil
		w.store.add(1, 0)
		last := w.store.flag([]imap.UID{1}, imap.FlagSeen)
		w.store.fail(&mailbox.Error{Kind: mailbox.Unavailable})
		if err := c.view.Reach(t.Context(), last.ModSeq); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Fatalf("Reach: %v", err)
		}
		synctest.Sleep(time.Minute)
		if n := w.store.count("ChangesSince"); n < 60 || n > 150 {
			t.Errorf("asked %d times in a minute", n)
		}
		if p := w.set.longestPause(); p != soonPause {
			t.Errorf("pauses of %v, although no other mailbox waits", p)
		}
		w.set.repairs.Add(100_000)
		if p := w.set.longestPause(); p != maxPause {
			t.Errorf("pauses of only %v, although many wait", p)
		}
		w.set.repairs.Add(-100_000)
		w.store.fail(nil)
		synctest.Sleep(2 * soonPause)
		c.flush(t, true, 10)
		c.same(t)
	})
}

// TestFailedSnapshotIsRepeated shows that the latest changes do not replace a comparison that has failed.
func TestFailedSnapshotIsRepeated(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(3, 0)
		openClient(t, w.set, w.store)
		w.store.fail(&mailbox.Error{Kind: mailbox.Unavailable})
		tr := w.tracker()
		tr.mu.Lock()
		tr.needSnapshot = true
		tr.scheduleRepair(0)
		tr.mu.Unlock()
		synctest.Wait()

		before := w.store.count("Snapshot")
		w.store.fail(nil)
		synctest.Sleep(2 * soonPause)
		if n := w.store.count("Snapshot") - before; n != 1 {
			t.Errorf("%d snapshots after the store has recovered, want 1", n)
		}
	})
}

// TestTooManyEarly shows that the number of Changes stored after a gap is limited.
func TestTooManyEarly(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(100, 0)
		c := openClient(t, w.set, w.store)
		w.network = nil
		for uid := range imap.UID(90) {
			w.store.expunge(uid + 1)
		}
		w.bus.Publish(w.network[1:])
		tr := w.tracker()
		tr.mu.Lock()
		if n := len(tr.early); n != maxEarly {
			t.Errorf("%d Changes are kept", n)
		}
		tr.mu.Unlock()
		synctest.Sleep(time.Second)
		c.flush(t, true, 10)
		c.same(t)
	})
}

// TestOpenAfterLostChanges shows that a client gets the store's state, even if the node remembers
// changes of the closed mailbox that the store has lost.
func TestOpenAfterLostChanges(t *testing.T) {
	for name, lose := range map[string]func(*world){
		"StoreWentBack": func(w *world) { w.store.rewind() },
		"MessageIsBack": func(w *world) { w.store.revive(3); w.store.trim() },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.store.add(5, 0)
				w.store.expunge(3)
				openClient(t, w.set, w.store).view.Close()
				lose(w)
				w.tracker().compareLater()
				openClient(t, w.set, w.store).same(t)
			})
		})
	}
}
