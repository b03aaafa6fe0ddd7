package sharded

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// TestGroupSourcesMove checks that each event is in exactly one source, also while an account moves
// to another shard and back.
func TestGroupSourcesMove(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2)})
	accounts, boxes := spread(t, s, "a")
	sources := s.GroupSources()
	leases := make([]*mailstore.Lease, len(sources))
	for i, source := range sources {
		var err error
		if leases[i], err = source.LeaseGroup(t.Context(), "index", "x", time.Hour); err != nil || leases[i] == nil {
			t.Fatalf("lease %+v, %v", leases[i], err)
		}
	}
	const each = 5
	for n, to := range []string{"a", "b", "a"} {
		moved(t, s, accounts[0], to)
		for i := range each {
			if _, err := add(t.Context(), s, boxes[0], n*each+i, 300); err != nil {
				t.Fatal(err)
			}
		}
	}
	from := make(map[mailbox.ModSeq]string)
	for i, source := range sources {
		events, _, err := source.ReadFeed(t.Context(), leases[i].Cursor, 100)
		if err != nil {
			t.Fatal(err)
		}
		last := mailbox.ModSeq(0)
		for _, e := range events {
			if e.Change == nil {
				continue
			}
			if other, ok := from[e.Change.ModSeq]; ok || e.Change.ModSeq <= last {
				t.Errorf("change %d of source %s comes after %d, or is in source %q too", e.Change.ModSeq, source.Name, last, other)
			}
			last = e.Change.ModSeq
			from[last] = source.Name
		}
	}
	if len(from) != 3*each {
		t.Errorf("%d changes, want %d: %v", len(from), 3*each, from)
	}
}

// TestGroupSourceAway checks that a shard that has never been reached is listed as a source. All
// calls to this source must fail with kind Unavailable.
func TestGroupSourceAway(t *testing.T) {
	s := &Store{shards: []*shard{{Name: "b", Postgres: postgres.Options{}}}}
	for _, source := range s.GroupSources() {
		_, leased := source.LeaseGroup(t.Context(), "index", "x", time.Hour)
		_, listed := source.GroupList(t.Context())
		_, _, read := source.ReadFeed(t.Context(), "", 1)
		advanced := source.AdvanceGroup(t.Context(), &mailstore.Lease{}, mailstore.Progress{})
		for _, err := range []error{leased, listed, read, advanced} {
			if source.Name != "b" || mailbox.KindOf(err) != mailbox.Unavailable {
				t.Errorf("source %s: %v", source.Name, err)
			}
		}
	}
}
