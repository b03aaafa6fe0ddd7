package tracker

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A watchedStore publishes only changes of watched mailboxes.
type watchedStore struct {
	*fakeStore
	watchers, watches int
	stopped           func() // if not nil, called when the mailbox is no longer watched
}

func (s *watchedStore) Watch(box mailbox.ID) (stop func()) {
	if box != s.box {
		panic("another mailbox")
	}
	s.watchers++
	s.watches++
	return func() {
		s.watchers--
		if s.stopped != nil {
			s.stopped()
		}
	}
}

// TestWatched shows that Watch is called once for all Views of a mailbox, and that the next Open
// after a time without Views gets the changes made meanwhile.
func TestWatched(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		store := &watchedStore{fakeStore: w.store}
		w.set.Close()
		w.set = New(Options{Store: store, Bus: w.bus, Log: zerolog.Nop()})
		w.store.add(5, 0)
		if store.watches != 0 {
			t.Fatal("watched without a View")
		}
		a := openClient(t, w.set, w.store)
		b := openClient(t, w.set, w.store)
		if store.watchers != 1 || store.watches != 1 {
			t.Fatalf("%d watches are active, %d were begun; want one for both Views", store.watchers, store.watches)
		}
		a.view.Close()
		a.view.Close()
		if store.watchers != 1 {
			t.Fatal("the mailbox is not watched, although a View is open")
		}
		b.view.Close()
		if store.watchers != 0 {
			t.Fatal("the mailbox is still watched, although all Views are closed")
		}
		w.store.expunge(2)
		w.store.add(1, 0)
		asked := w.store.count("ChangesSince")
		c := openClient(t, w.set, w.store) // the events are not delivered
		c.same(t)
		if store.watchers != 1 || w.store.count("ChangesSince") != asked+1 {
			t.Errorf("%d watches are active, and the store was asked %d times; want 1 of both", store.watchers, w.store.count("ChangesSince")-asked)
		}
		d := openClient(t, w.set, w.store)
		if d.same(t); w.store.count("ChangesSince") != asked+1 {
			t.Error("the store was asked again, although the mailbox is watched")
		}
	})
}

// TestOpenedMeanwhile shows that a View gets changes even if it was opened just while another Open
// failed and released the tracker.
func TestOpenedMeanwhile(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		store := &watchedStore{fakeStore: w.store}
		w.set.Close()
		w.set = New(Options{Store: store, Bus: w.bus, Log: zerolog.Nop()})
		w.store.add(5, 0)
		var c *client
		store.stopped = func() {
			store.stopped = nil
			w.store.fail(nil)
			c = openClient(t, w.set, w.store)
		}
		w.store.fail(&mailbox.Error{Kind: mailbox.Unavailable})
		if _, err := w.set.Open(t.Context(), w.store.box, &counter{}); err == nil {
			t.Fatal("opened a mailbox of a store that is down")
		}
		w.network = nil
		w.store.expunge(2)
		w.deliver(0)
		if !c.view.HasNews() {
			t.Fatal("the View does not listen")
		}
		c.flush(t, true, 10)
		c.same(t)
	})
}

// TestMergedChange shows that a Change of several transactions does not give its ModSeq to all its
// messages.
func TestMergedChange(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(5, 0)
		c := openClient(t, w.set, w.store)
		if _, err := c.view.Flags(t.Context(), imap.UIDSet{{Start: 1, Stop: 5}}, nil); err != nil { // fills the cache
			t.Fatal(err)
		}
		w.network = nil
		first := w.store.flag([]imap.UID{2}, imap.FlagSeen)
		last := w.store.flag([]imap.UID{4}, imap.FlagFlagged)
		merged := *last
		merged.Prev, merged.Flags, merged.Merged = first.Prev, append(first.Flags, last.Flags...), true
		w.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(&merged)})
		rows, err := c.view.Flags(t.Context(), imap.UIDSet{{Start: 1, Stop: 5}}, nil)
		if err != nil || len(rows) != 5 {
			t.Fatalf("%d rows, %v", len(rows), err)
		}
		for _, r := range rows {
			if want := w.store.msgs[r.UID]; r.ModSeq != want.modseq || r.Flags != want.flags {
				t.Errorf("UID %d: %v, ModSeq %d; want %v, %d", r.UID, r.Flags, r.ModSeq, want.flags, want.modseq)
			}
		}
		c.flush(t, true, 10)
		c.same(t)
	})
}

// A spoilingStore changes some of the pages that it returns.
type spoilingStore struct {
	*fakeStore
	spoil func(p *mailstore.Page)
	times int
}

func (s *spoilingStore) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	err := s.fakeStore.Page(ctx, box, uids, fields, limit, p)
	if s.times > 0 && len(p.Rows) > 0 {
		s.times--
		s.spoil(p)
	}
	return err
}

// TestOldPage returns outdated pages without the latest message, like a server process that learns
// late of another process's changes. The message must not count as expunged. It also returns pages
// with a ModSeq that the mailbox does not have, like a node that is the leader of a backend
// mailbox only for a moment. Flags must read all these pages again, and fail if there are too many.
func TestOldPage(t *testing.T) {
	for name, spoil := range map[string]func(p *mailstore.Page){
		"outdated":     func(p *mailstore.Page) { p.Rows, p.ModSeq = p.Rows[:len(p.Rows)-1], p.ModSeq-1 },
		"other ModSeq": func(p *mailstore.Page) { p.ModSeq += 1000 },
	} {
		for times, want := range map[int]int{oldTries: 5, oldTries + 1: 0} {
			inWorld(t, func(t *testing.T, w *world) {
				store := &spoilingStore{fakeStore: w.store, spoil: spoil}
				w.set.Close()
				w.set = New(Options{Store: store, Bus: w.bus, Log: zerolog.Nop()})
				w.store.add(5, 0)
				c := openClient(t, w.set, w.store)
				asked := w.store.count("ChangesSince")
				store.times = times
				rows, err := c.view.Flags(t.Context(), imap.UIDSet{{Start: 1, Stop: 5}}, nil)
				if len(rows) != want || store.times != 0 || want > 0 && err != nil || want == 0 && mailbox.KindOf(err) != mailbox.Unavailable {
					t.Errorf("%s, %d pages: %d rows, %v; %d such pages left", name, times, len(rows), err, store.times)
				}
				synctest.Wait()
				if n := w.store.count("ChangesSince") - asked; name == "outdated" && (n > 0) != (want == 0) {
					t.Errorf("%d pages too old: the store was asked for changes %d times", times, n)
				}
			})
		}
	}
}

// TestNewLineAfterOutage shows that flags can be read as soon as the store is back with a new Line, whose
// lower ModSeqs look outdated, although the repair is still pausing after its failures.
func TestNewLineAfterOutage(t *testing.T) {
	for outage := time.Second; outage < 3*time.Second; outage += minPause {
		inWorld(t, func(t *testing.T, w *world) {
			for range 5 {
				w.store.add(1, 0)
			}
			c := openClient(t, w.set, w.store)
			w.store.fail(&mailbox.Error{Kind: mailbox.Unavailable})
			w.store.newLine()
			w.network = nil
			w.store.flag([]imap.UID{1}, imap.FlagSeen)
			w.bus.Publish(w.network)
			time.Sleep(outage)
			w.store.fail(nil)

			rows, err := c.view.Flags(t.Context(), imap.UIDSet{{Start: 1, Stop: 5}}, nil)
			if err != nil || len(rows) != 5 {
				t.Errorf("after an outage of %v: %d rows, %v; want 5 rows", outage, len(rows), err)
			}
		})
	}
}

// TestRefreshTogether shows that Refresh waits for a read that another call has begun for both.
func TestRefreshTogether(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := openClient(t, w.set, w.store)
		w.store.hook(nil, func(string) { time.Sleep(time.Second) })
		var all sync.WaitGroup
		all.Go(func() { _ = c.view.Refresh(t.Context()) })
		synctest.Wait()
		want := w.store.add(1, 0).ModSeq
		for range 2 {
			all.Go(func() {
				if err := c.view.Refresh(t.Context()); err != nil || c.view.ModSeq() != want {
					t.Errorf("ModSeq %d after Refresh, want %d; %v", c.view.ModSeq(), want, err)
				}
			})
		}
		all.Wait()
	})
}
