package sharded

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// TestShardAway stops one database. Only the accounts in this database may become unavailable. The
// feed must continue with the events of the other shard, and return the missing events when the
// database is back. A node must be able to start while the database is stopped.
func TestShardAway(t *testing.T) {
	other := start(t, "fsync=off")
	defer other.Close()
	list := shards(t, 1)
	list = append(list, Shard{Name: "b", Postgres: postgres.Options{URL: other.URL("postgres"), Blobs: blobs(t), Timeout: 5 * time.Second}})
	o := Options{Shards: list, RetryAfter: 50 * time.Millisecond}
	s := open(t, o)
	accounts, boxes := spread(t, s, "a", "b")
	users, err := s.UserList(t.Context())
	if err != nil || len(users) != 2 {
		t.Fatalf("%+v %v", users, err)
	}
	cursor, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := add(t.Context(), s, boxes[1], 1, 100); err != nil {
		t.Fatal(err)
	}
	if err := other.Stop(); err != nil {
		t.Fatal(err)
	}
	late := open(t, o) // starts without b

	for name, s := range map[string]*Store{"running before": s, "started meanwhile": late} {
		if err := s.Ready(t.Context()); err != nil {
			t.Errorf("%s: not ready: %v", name, err)
		}
		if _, err := add(t.Context(), s, boxes[0], 2, 100); err != nil {
			t.Errorf("%s: an account of the other shard: %v", name, err)
		}
		_, err = s.List(t.Context(), accounts[1])
		wantKind(t, name+": list", err, mailbox.Unavailable)
		_, err = add(t.Context(), s, boxes[1], 3, 100)
		wantKind(t, name+": append", err, mailbox.Unavailable)
		for _, u := range users {
			_, err := s.User(t.Context(), u.Name)
			if u.Account == accounts[1] {
				wantKind(t, name+": login", err, mailbox.Unavailable)
			} else if err != nil {
				t.Errorf("%s: login: %v", name, err)
			}
		}
		_, err = s.Snapshot(t.Context(), mailbox.NewID())
		wantKind(t, name+": unknown mailbox, perhaps on b", err, mailbox.Unavailable)
	}
	events, next, err := s.ReadFeed(t.Context(), cursor, 100)
	if err != nil || len(events) != 2 || events[0].Mailbox != boxes[0] {
		t.Fatalf("the feed without b: %+v %v", events, err)
	}
	blind, err := late.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := late.ReadFeed(t.Context(), blind, 10); err != nil {
		t.Errorf("feed started without b: %v", err)
	}

	if err := other.Run(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "b serves again", func() bool {
		_, err := s.List(t.Context(), accounts[1])
		_, err2 := late.List(t.Context(), accounts[1])
		return err == nil && err2 == nil
	})
	eventually(t, "the feed of b goes on", func() bool {
		events, next, err = s.ReadFeed(t.Context(), next, 100)
		if err != nil {
			t.Fatal(err)
		}
		return len(events) > 0
	})
	if len(events) != 1 || events[0].Mailbox != boxes[1] {
		t.Errorf("the feed of b: %+v", events)
	}
	eventually(t, "a cursor made without b is refused", func() bool {
		_, _, err := late.ReadFeed(t.Context(), blind, 10)
		if err != nil {
			wantKind(t, "the feed", err, mailbox.NonExistent)
		}
		return err != nil
	})
}

// TestDirectoryAway checks that users can log in and work without the directory if their shard is
// cached.
func TestDirectoryAway(t *testing.T) {
	first := start(t, "fsync=off")
	defer first.Close()
	list := append([]Shard{{Name: "first", Postgres: postgres.Options{URL: first.URL("postgres"), Blobs: blobs(t)}}}, shards(t, 1)...)
	s := open(t, Options{Shards: list})
	accounts, boxes := spread(t, s, "first", "a")
	users, err := s.UserList(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var name string
	for _, u := range users {
		if u.Account == accounts[1] {
			name = u.Name
		}
	}
	if _, err := s.User(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	if err := first.Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.User(t.Context(), name); err != nil {
		t.Errorf("login: %v", err)
	}
	if _, err := add(t.Context(), s, boxes[1], 1, 100); err != nil {
		t.Errorf("append: %v", err)
	}
	_, err = s.Lookup(t.Context(), accounts[1], "missing")
	wantKind(t, "a name that is not there", err, mailbox.NonExistent)
	if err := s.Ready(t.Context()); err != nil {
		t.Errorf("not ready: %v", err)
	}
	_, err = add(t.Context(), s, boxes[0], 1, 100)
	wantKind(t, "append on the first shard", err, mailbox.Unavailable)
	_, err = s.User(t.Context(), "stranger")
	wantKind(t, "a stranger's login", err, mailbox.Unavailable)
}
