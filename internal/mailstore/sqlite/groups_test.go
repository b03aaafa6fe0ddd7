package sqlite

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// leaseGroup takes the lease of the group "index".
func leaseGroup(t *testing.T, s *Store, holder string) *mailstore.Lease {
	t.Helper()
	l, err := s.LeaseGroup(t.Context(), "index", holder, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if l == nil {
		t.Fatalf("%s does not get the lease", holder)
	}
	return l
}

// groupState returns the only group.
func groupState(t *testing.T, s *Store) mailstore.Group {
	t.Helper()
	list, err := s.GroupList(t.Context())
	if err != nil || len(list) != 1 {
		t.Fatalf("groups %+v, %v", list, err)
	}
	return list[0]
}

// handled records all events as handled.
func handled(t *testing.T, s *Store, l *mailstore.Lease) {
	t.Helper()
	end, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.AdvanceGroup(t.Context(), l, mailstore.Progress{Cursor: end, Rebuilt: true}); err != nil {
		t.Fatal(err)
	}
}

// TestGroupRestart checks that a group continues immediately after a restart of the program. In a
// restored backup it must be rebuilt, because its listener may have handled events that the backup
// lacks.
func TestGroupRestart(t *testing.T) {
	t.Parallel()
	dir, backup := t.TempDir(), t.TempDir()
	s := open(t, Options{Dir: dir})
	_, inbox := account(t, s, "ada")
	first := leaseGroup(t, s, "before")
	handled(t, s, first)
	add(t, s, inbox, mail(1, 100))
	if err := s.Backup(t.Context(), backup); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		dir      string
		restored bool
	}{{dir, false}, {backup, true}} {
		s := open(t, Options{Dir: c.dir})
		if g := groupState(t, s); g.Rebuild != c.restored || g.Behind != 1 || g.Holder != "" {
			t.Errorf("restored %t: %+v", c.restored, g)
		}
		l := leaseGroup(t, s, "after")
		if l.Rebuild != c.restored || l.Fence <= first.Fence {
			t.Errorf("restored %t: %+v, the earlier lease was %+v", c.restored, l, first)
		}
		if events, _, err := s.ReadFeed(t.Context(), l.Cursor, 10); err != nil || len(events) != 1 {
			t.Errorf("restored %t: %d events, %v", c.restored, len(events), err)
		}
		handled(t, s, l)
		if g := groupState(t, s); g.Rebuild || g.Behind != 0 {
			t.Errorf("restored %t, handled: %+v", c.restored, g)
		}
	}
}

// TestGroupFeedSize checks that a group without a listener makes the feed grow up to a limit only,
// and not at all on a full disk.
func TestGroupFeedSize(t *testing.T) {
	t.Parallel()
	const limit = 10_000
	s := open(t, Options{FeedSize: limit})
	s.stop() // so that only this test causes writes
	s.tasks.Wait()
	a, _ := account(t, s, "ada")
	l := leaseGroup(t, s, "a")
	handled(t, s, l)
	write := func(bytes int64) {
		t.Helper()
		was := s.writer.feedSize
		for s.writer.feedSize < was+bytes {
			for _, on := range []bool{true, false} {
				if err := s.Subscribe(t.Context(), a, "box", on); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	sized := func(when string, from, to int64) {
		t.Helper()
		if n := s.writer.feedSize; n < from || n > to {
			t.Errorf("%s the feed has %d bytes, want %d to %d", when, n, from, to)
		}
	}
	write(3 * limit)
	sized("for a group that is behind", 3*limit, 4*limit)
	if g := groupState(t, s); g.Rebuild {
		t.Errorf("%+v", g)
	}
	write(3 * limit)
	write(0)
	sized("for a group too far behind", limit/2, limit)
	if g := groupState(t, s); !g.Rebuild || g.Since.IsZero() {
		t.Errorf("too far behind: %+v", g)
	}

	handled(t, s, l)
	s.reserve.mu.Lock()
	s.reserve.full, s.reserve.polled = true, time.Now().Add(time.Hour)
	s.reserve.mu.Unlock()
	write(2 * limit)
	sized("on a full disk", limit/2, limit)
}

// TestRecordEvents checks that a feed can store the events of another store, without publishing
// them.
func TestRecordEvents(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Publish: func(events []mailbox.Event) { t.Errorf("published: %+v", events) }})
	if err := s.RecordEvents(t.Context(), []mailbox.Event{{Kind: mailbox.EventCreated, Name: "for no group"}}); err != nil {
		t.Fatal(err)
	}
	l := leaseGroup(t, s, "a")
	if e, _ := parsePosition(l.Cursor); e.seq != 0 {
		t.Errorf("recorded without a group: %+v", e)
	}
	c := &mailbox.Change{Mailbox: mailbox.NewID(), Account: mailbox.NewAccountID(), Prev: 4, ModSeq: 5}
	if err := s.RecordEvents(t.Context(), []mailbox.Event{mailbox.ChangeEvent(c), {Kind: mailbox.EventCreated, Name: "x"}}); err != nil {
		t.Fatal(err)
	}
	events, _, err := s.ReadFeed(t.Context(), l.Cursor, 10)
	if err != nil || len(events) != 2 || events[0].Mailbox != c.Mailbox || events[0].Change.ModSeq != 5 || events[1].Name != "x" {
		t.Errorf("events %+v, %v", events, err)
	}
}
