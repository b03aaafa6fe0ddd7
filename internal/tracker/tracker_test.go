package tracker

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// inWorld runs f in a bubble of testing/synctest, with a world (a store, clients and a network).
// The network delivers events only when f calls deliver.
func inWorld(t *testing.T, f func(t *testing.T, w *world)) {
	t.Helper()
	testwait.Limit(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		defer w.close()
		f(t, w)
	})
}

// deliver delivers the event with index n.
func (w *world) deliver(n int) { w.bus.Publish(w.network[n : n+1]) }

// TestGapWait shows the gap rule: a Change after a gap waits for the missing Change, and the store
// is asked only if the missing Change does not arrive in time.
func TestGapWait(t *testing.T) {
	t.Run("ComesInTime", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			w.store.add(5, 0)
			c := openClient(t, w.set, w.store)
			w.network = nil
			w.store.expunge(2)
			w.store.add(1, 0)
			w.store.flag([]imap.UID{4}, imap.FlagFlagged)
			w.deliver(2)
			w.deliver(1)
			if c.view.HasNews() {
				t.Fatal("a Change was applied before the one it follows")
			}
			time.Sleep(DefaultGapWait / 2)
			w.deliver(0)
			if !c.view.HasNews() || c.n.Load() == 0 {
				t.Fatal("the gap is closed, but HasNews or the Watcher does not say so")
			}
			c.flush(t, true, 10)
			c.same(t)
			time.Sleep(time.Second)
			if n := w.store.count("ChangesSince"); n > 0 {
				t.Errorf("the store was asked %d times", n)
			}
		})
	})
	t.Run("NeverComes", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			w.store.add(5, 0)
			c := openClient(t, w.set, w.store)
			w.network = nil
			w.store.expunge(2)
			w.store.add(1, 0)
			w.deliver(1)
			time.Sleep(DefaultGapWait - time.Millisecond)
			if c.view.HasNews() || w.store.count("ChangesSince") > 0 {
				t.Fatal("the gap was not waited for")
			}
			synctest.Sleep(2 * time.Millisecond)
			c.flush(t, true, 10)
			c.same(t)
			w.deliver(0) // too late and harmless
			c.same(t)
		})
	})
	t.Run("ReachDoesNotWait", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			w.store.add(5, 0)
			c := openClient(t, w.set, w.store)
			w.network = nil
			w.store.expunge(2)
			own := w.store.flag([]imap.UID{3}, imap.FlagSeen)
			w.deliver(1)
			start := time.Now()
			if err := c.view.Reach(t.Context(), own.ModSeq); err != nil || time.Since(start) > 0 {
				t.Fatalf("Reach took %v: %v", time.Since(start), err)
			}
			c.flush(t, true, 10)
			c.same(t)
		})
	})
}

// TestReachInAStorm shows that a command waits only for the changes that it needs, even if Truncated forms of
// other changes arrive faster than the store answers.
func TestReachInAStorm(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(5, 0)
		c := openClient(t, w.set, w.store)
		w.store.publish = func([]mailbox.Event) {} // only Truncated Changes arrive
		const answer = 5 * time.Millisecond
		w.store.hook(nil, func(string) { time.Sleep(answer) })
		storm := make(chan struct{})
		go func() {
			defer close(storm)
			for i := range 500 {
				truncated := *w.store.flag([]imap.UID{1}, []imap.Flag{imap.FlagSeen, imap.FlagFlagged}[i%2])
				truncated.Flags, truncated.Truncated = nil, true
				w.bus.Receive([]mailbox.Event{mailbox.ChangeEvent(&truncated)})
				time.Sleep(answer * 4 / 5)
			}
		}()
		time.Sleep(10 * answer)
		own := w.store.flag([]imap.UID{2}, imap.FlagDeleted)
		began := time.Now()
		if err := c.view.Reach(t.Context(), own.ModSeq); err != nil || time.Since(began) > 3*answer {
			t.Errorf("Reach took %v: %v", time.Since(began), err)
		}
		<-storm
		synctest.Wait()
		time.Sleep(answer)
		c.flush(t, true, 10)
		c.same(t)
	})
}

// TestTooManyAdded shows that the tracker asks the store if a Change names an impossible number of
// new messages in a few octets.
func TestTooManyAdded(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(5, 0)
		c := openClient(t, w.set, w.store)
		w.store.add(1, 0)
		wrong := *w.network[len(w.network)-1].Change
		wrong.Added = imap.UIDSet{{Start: 6, Stop: math.MaxUint32}}
		w.bus.Receive([]mailbox.Event{mailbox.ChangeEvent(&wrong)})
		synctest.Wait()
		c.flush(t, true, 10)
		c.same(t)
	})
}

// A slowNetwork is a Transport whose other nodes learn late that this node listens.
type slowNetwork struct{ announced chan struct{} }

func (slowNetwork) Send([]mailbox.Event) {}

func (slowNetwork) Watch(eventbus.Key, bool) {}

func (s slowNetwork) Announced() <-chan struct{} { return s.announced }

// TestP3LookAgain shows the second read after Open. Until another node knows that this node
// listens, it may commit a change without sending it here. The second read follows when all nodes
// know, and the client is then told of the change. Open does not wait for this read, and opening
// the mailbox again causes no further one.
func TestP3LookAgain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		network := slowNetwork{make(chan struct{})}
		defer w.bus.Connect(network)()
		w.store.add(5, 0)
		c := openClient(t, w.set, w.store)
		w.store.expunge(2)
		w.store.add(1, 0)
		synctest.Wait()
		if c.view.HasNews() {
			t.Fatal("the change was told before the other node knew that this one listens")
		}
		before := c.n.Load()
		close(network.announced)
		synctest.Wait()
		if !c.view.HasNews() || c.n.Load() == before {
			t.Fatal("the change was not told")
		}
		c.flush(t, true, 10)
		c.same(t)
		reads := w.store.count("ChangesSince")
		again := openClient(t, w.set, w.store)
		synctest.Wait()
		again.same(t)
		if n := w.store.count("ChangesSince"); reads != 1 || n != reads {
			t.Errorf("the store was asked %d times, then %d times", reads, n-reads)
		}
	})
	inWorld(t, func(t *testing.T, w *world) { // the client and the Set are closed first
		network := slowNetwork{make(chan struct{})}
		defer w.bus.Connect(network)()
		openClient(t, w.set, w.store).view.Close()
	})
}

// TestP3RegisterThenLoad shows that no change committed while a mailbox is being opened is missed,
// no matter when it is committed and when its event arrives.
func TestP3RegisterThenLoad(t *testing.T) {
	for _, commit := range []string{"before the load", "after the load"} {
		for _, heard := range []string{"immediately", "after Open", "never, but the next one"} {
			t.Run(commit+", heard "+heard, func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world) {
					w.store.add(5, 0)
					w.network = nil
					change := func(op string) {
						w.store.hook(nil, nil)
						w.store.expunge(2)
						w.store.add(2, 3)
						if heard == "immediately" {
							w.bus.Publish(w.network)
						}
					}
					if commit == "before the load" {
						w.store.hook(change, nil)
					} else {
						w.store.hook(nil, change)
					}
					c := openClient(t, w.set, w.store)
					switch heard {
					case "after Open":
						w.bus.Publish(w.network)
					case "never, but the next one":
						w.network = nil
						w.store.flag([]imap.UID{1}, imap.FlagSeen)
						w.bus.Publish(w.network)
						synctest.Sleep(time.Second)
					}
					c.flush(t, true, 10)
					c.same(t)
				})
			})
		}
	}
}

// TestOpenOfMany shows that concurrent Opens of a mailbox load it once, and that cancelling one
// does not affect the others.
func TestOpenOfMany(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(3, 0)
		blocked := make(chan struct{})
		w.store.hook(func(string) { <-blocked }, nil)
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan error, 3)
		for i := range 3 {
			go func() {
				if i == 2 {
					ctx = t.Context()
				}
				_, err := w.set.Open(ctx, w.store.box, &counter{})
				results <- err
			}()
			synctest.Wait()
		}
		cancel()
		if err := <-results; mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("the cancelled Open returned %v", err)
		}
		close(blocked)
		for range 2 {
			if err := <-results; err != nil {
				t.Errorf("Open: %v", err)
			}
		}
		if n := w.store.count("Snapshot"); n != 1 {
			t.Errorf("%d snapshots for one mailbox", n)
		}
	})
}

// stuck is a Watcher that blocks, although this is forbidden.
type stuck struct{ release chan struct{} }

func (s *stuck) Changed() { <-s.release }

// TestReachChange shows that ReachChange compares ModSeqs only within one Line. If the Change has
// another Line than the tracker, ReachChange asks the store. If the store does not use the Line of
// the Change either, this is no error, regardless of the ModSeq.
func TestReachChange(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(3, 0)
		c := openClient(t, w.set, w.store)
		for _, m := range []mailbox.ModSeq{1, 99} {
			before := w.store.count("Snapshot")
			if err := c.view.ReachChange(t.Context(), &mailbox.Change{Line: w.store.line + 1, ModSeq: m}); err != nil {
				t.Errorf("a Change of an ended Line with ModSeq %d: %v", m, err)
			}
			if n := w.store.count("Snapshot") - before; n != 1 {
				t.Errorf("the store was asked %d times", n)
			}
		}
		if err := c.view.ReachChange(t.Context(), &mailbox.Change{Line: w.store.line, ModSeq: 99}); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("a Change that the store does not know: %v", err)
		}
		w.network = nil
		w.store.line++
		done := w.store.add(1, 0) // its event is lost
		if err := c.view.ReachChange(t.Context(), done); err != nil {
			t.Error(err)
		}
		c.flush(t, true, 10)
		c.same(t)
	})
}

// TestReachOfNothing shows that Reach fails, rather than waits, if the store does not know the
// ModSeq.
func TestReachOfNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := openClient(t, w.set, w.store)
		if err := c.view.Reach(t.Context(), 99); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("Reach: %v", err)
		}
		w.store.add(1, 0)
		w.bus.Publish(w.network)
		c.flush(t, true, 10)
		c.same(t)
	})
}

// TestTrackersStay shows that a mailbox without Views is still followed, so that opening it again
// reads nothing from the store. The budget limits the number of such mailboxes.
func TestTrackersStay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(10, 0)
		c := openClient(t, w.set, w.store)
		c.view.Close()
		c.view.Close()
		w.store.expunge(4)
		w.bus.Publish(w.network)
		c = openClient(t, w.set, w.store)
		c.same(t)
		if w.store.count("Snapshot") != 1 || w.store.count("ChangesSince") != 0 {
			t.Error("a mailbox that was followed was read again")
		}
		c.view.Close()

		idle, _, _ := w.tracker().memory()
		w.set.Budget = 3*idle + idle/2
		first := w.store.box
		for range 10 {
			w.store.box = mailbox.NewID() // the fake store accepts any mailbox
			openClient(t, w.set, w.store).view.Close()
		}
		if n := len(w.set.trackers); n != 3 {
			t.Errorf("%d trackers stay, want 3", n)
		}
		if n := w.bus.Stats().Listeners; n != 3 {
			t.Errorf("%d trackers listen, want 3", n)
		}
		w.store.box = first
		c = openClient(t, w.set, w.store)
		c.same(t)
		c.view.Close()
	})
}

// TestOpenAfterClose shows that Open fails after the Set was closed, and that existing Views can
// still be used and closed.
func TestOpenAfterClose(t *testing.T) {
	set, store := newSet(t)
	store.add(2, 0)
	c := openClient(t, set, store)
	set.Close()
	if _, err := set.Open(t.Context(), store.box, c); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("Open: %v", err)
	}
	store.add(1, 0)
	c.flush(t, true, 10)
	c.view.Close()
}

// TestNewLineDuringFlush shows that flag changes are not missed if a new Line begins during Flush:
// ModSeqs of the old Line no longer count.
func TestNewLineDuringFlush(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(5, 0)
		for range 20 {
			w.store.flag([]imap.UID{1}, imap.FlagSeen)
			w.store.flag([]imap.UID{1}, imap.FlagDraft)
		}
		c := openClient(t, w.set, w.store)
		w.network = nil
		lost := w.store.flag([]imap.UID{2}, imap.FlagFlagged)
		w.store.flag([]imap.UID{3}, imap.FlagFlagged)
		if err := c.view.Reach(t.Context(), lost.ModSeq); err != nil {
			t.Fatal(err)
		}
		w.store.hook(nil, func(string) {
			w.store.hook(nil, nil)
			w.network = nil
			w.store.newLine()
			w.store.flag([]imap.UID{4}, imap.FlagDeleted)
			w.bus.Publish(w.network)
		})
		c.flush(t, true, 10)
		synctest.Sleep(time.Second)
		c.flush(t, true, 10)
		c.same(t)
	})
}

// TestLastBlock shows that messages with the highest possible UIDs are read once and cached once.
func TestLastBlock(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(4, math.MaxUint32-5)
		c := openClient(t, w.set, w.store)
		const last = math.MaxUint32 - 1
		uids := imap.UIDSet{{Start: last - 3, Stop: last - 3}, {Start: last - 1, Stop: last}}
		if _, err := c.view.Flags(t.Context(), imap.UIDSet{{Start: last - 3, Stop: last}}, nil); err != nil {
			t.Fatal(err)
		}
		for _, flag := range []imap.Flag{imap.FlagSeen, imap.FlagFlagged, imap.FlagDraft} {
			w.network = nil
			w.store.flag([]imap.UID{last - 3, last - 1, last}, flag)
			w.deliver(0)
			rows, err := c.view.Flags(t.Context(), uids, nil)
			if err != nil || len(rows) != 3 {
				t.Fatalf("%v, %v", rows, err)
			}
			for _, r := range rows {
				if r.Flags != mailbox.NewFlags(flag) {
					t.Errorf("UID %d has %v, want %v", r.UID, r.Flags, flag)
				}
			}
		}
		if n := w.store.count("Page"); n > 1 {
			t.Errorf("the store was asked %d times", n)
		}
		if rows, _ := c.view.t.cache.block(last >> blockShift); len(rows) != 4 {
			t.Errorf("%d messages are kept, want 4", len(rows))
		}
	})
}
