package sharded

import (
	"context"
	"testing"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// idle is a watcher that ignores changes.
type idle struct{}

func (idle) Changed() {}

// TestMoveToAnotherLine moves an account to a shard with another Line, as after a failover, and
// back. After each move, the tracker must compare an open mailbox with the store once. The session
// must stay open and get the right numbers.
func TestMoveToAnotherLine(t *testing.T) {
	list := shards(t, 2)
	if err := open(t, Options{Shards: list}).Close(); err != nil {
		t.Fatal(err)
	}
	exec(t, list[1].Postgres.URL, `UPDATE store SET life = 'restored'`)
	bus := eventbus.New(eventbus.Options{})
	defer bus.Close(context.Background())
	for i := range list {
		list[i].Postgres.Publish = bus.Publish
	}
	s := open(t, Options{Shards: list})
	account := furnish(t, s, "ada")
	inbox, err := s.Lookup(t.Context(), account, mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	set := tracker.New(tracker.Options{Store: s, Bus: bus})
	defer set.Close()
	view, err := set.OpenAs(t.Context(), inbox.ID, mailbox.AccountID{}, idle{})
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	view.Select()
	exists := inbox.Counts.Messages
	lines := make(map[uint64]bool)
	for n, to := range []string{"b", "a"} {
		moved(t, s, account, to)
		for range 3 {
			if _, err := add(t.Context(), s, inbox.ID, n, 100); err != nil {
				t.Fatal(err)
			}
			exists++
			var u tracker.Update
			eventually(t, "the session learns of the new message", func() bool { return view.Flush(t.Context(), true, 100, &u) == nil && u.Exists == exists })
			if u.Gone != nil || len(u.Expunged) > 0 {
				t.Errorf("on %s: %+v", to, u)
			}
		}
		if got := set.Stats().Resyncs; got != uint64(n+1) {
			t.Errorf("on %s: %d comparisons, want %d", to, got, n+1)
		}
		snap, err := s.Snapshot(t.Context(), inbox.ID)
		if err != nil {
			t.Fatal(err)
		}
		lines[snap.Line] = true
	}
	if len(lines) != 2 {
		t.Error("the shards have the same Line")
	}
	if list := check(t, s); len(list) > 0 {
		t.Errorf("check: %q", list)
	}
}
