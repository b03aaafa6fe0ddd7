package sharded

import (
	"errors"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// killMove begins a move, and ends it at a step as a crash would.
func killMove(t *testing.T, s *Store, account mailbox.AccountID, to, step string) {
	t.Helper()
	s.interrupt = func(name string) error {
		if name == step {
			return errKilled
		}
		return nil
	}
	defer func() { s.interrupt = nil }()
	if err := s.MoveAccount(t.Context(), account, to, func(mailstore.MoveReport) {}); !errors.Is(err, errKilled) {
		t.Fatalf("killed when %s: %v", step, err)
	}
}

// TestAfterKilledMove: wherever a move has ended, lists have its user once, and a purge leaves no copy.
func TestAfterKilledMove(t *testing.T) {
	list := shards(t, 2)
	for i := range list {
		list[i].Postgres.DeletedRetention = time.Hour
	}
	s := open(t, Options{Shards: list})
	ctx := t.Context()
	for n, step := range []string{"copied", "sealed", "gone", "active"} {
		accounts, boxes := spread(t, s, "a")
		account, inbox, first := accounts[0], boxes[0], imap.UIDSetNum(1)
		if _, err := add(ctx, s, inbox, n, 100); err != nil {
			t.Fatal(err)
		}
		if _, err := s.UpdateFlags(ctx, inbox, first, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Expunge(ctx, inbox, first); err != nil {
			t.Fatal(err)
		}
		killMove(t, s, account, "b", step)

		if users, err := s.UserList(ctx); err != nil || len(users) != n+1 {
			t.Errorf("killed when %s: %d users, want %d; %v", step, len(users), n+1, err)
		}
		kept, err := s.KeptMailboxes(ctx, account)
		if err != nil || len(kept) != 1 {
			t.Fatal(kept, err)
		}
		if deleted, err := s.DeleteKept(ctx, kept[0].ID, imap.UIDSet{{Start: 1, Stop: 100}}); deleted != 1 || err != nil {
			t.Fatalf("killed when %s: %d purged, %v", step, deleted, err)
		}
		if _, err := s.Erase(ctx); err != nil {
			t.Fatal(err)
		}
		for _, sh := range list {
			if left := rows(t, sh.Postgres.URL); left["messages"]+left["bodies"] > 0 {
				t.Errorf("killed when %s: shard %s has %v", step, sh.Name, left)
			}
		}
	}
}
