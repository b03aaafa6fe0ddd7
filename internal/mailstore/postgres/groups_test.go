package postgres

import (
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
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

// oldEvent adds an expired partition to the feed, with one event. Maintenance may be running, and
// finds partitions in the table feed_parts. So this table gets its row last.
func oldEvent(t *testing.T, s *Store) {
	t.Helper()
	exec(t, s.o.URL, `CREATE TABLE feed_old (LIKE feed INCLUDING ALL)`)
	exec(t, s.o.URL, `INSERT INTO feed_old (at, event) VALUES ('2026-01-01', $1)`, feedcodec.Encode(mailbox.Event{Kind: mailbox.EventQuotaChanged}))
	exec(t, s.o.URL, `ALTER TABLE feed ATTACH PARTITION feed_old FOR VALUES FROM (MINVALUE) TO ('2026-01-02')`)
	exec(t, s.o.URL, `INSERT INTO feed_parts VALUES ('feed_old', '-infinity', '2026-01-02') ON CONFLICT DO NOTHING`) // maintenance may have listed it
}

// TestGroupFeedParts checks that expired partitions of the feed stay until all groups have handled
// their events, but not longer than Options.GroupRetention.
func TestGroupFeedParts(t *testing.T) {
	const century = 100 * 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		retention time.Duration
		kept      bool
	}{"behind": {century, true}, "too far behind": {time.Hour, false}} {
		t.Run(name, func(t *testing.T) {
			s := open(t, Options{MaintainEvery: time.Hour, GroupRetention: c.retention})
			l := leaseGroup(t, s, "a")
			if err := s.AdvanceGroup(t.Context(), l, mailstore.Progress{Rebuilt: true}); err != nil {
				t.Fatal(err)
			}
			oldEvent(t, s)
			kept := func() bool {
				t.Helper()
				if err := s.Maintain(t.Context()); err != nil {
					t.Fatal(err)
				}
				return parts(t, s)[0] == "feed_old"
			}
			if kept() != c.kept {
				t.Errorf("partitions %v", parts(t, s))
			}
			if g := groupState(t, s); g.Rebuild == c.kept || c.kept && (g.Behind != 1 || g.Since.Year() != 2026) {
				t.Errorf("%+v", g)
			}
			if !c.kept {
				return
			}
			// Other databases of the server may have transactions in progress. Until they have
			// ended, the cursor remains before the event.
			cursor := l.Cursor
			eventually(t, func() bool {
				_, next, err := s.ReadFeed(t.Context(), cursor, 10)
				if err == nil {
					cursor = next
					err = s.AdvanceGroup(t.Context(), l, mailstore.Progress{Cursor: cursor})
				}
				if err != nil {
					t.Fatal(err)
				}
				return !kept()
			})
			if g := groupState(t, s); g.Rebuild || g.Behind != 0 {
				t.Errorf("all events handled: %+v", g)
			}
		})
	}
}

// TestGroupOtherLife checks that groups must be rebuilt after a restore or a fail-over, because
// they may have handled events that are lost. Groups that cannot be rebuilt continue with the
// events that they had not handled, unless these events have transaction numbers of another server.
func TestGroupOtherLife(t *testing.T) {
	for name, foreign := range map[string]bool{"same numbers": false, "foreign numbers": true} {
		t.Run(name, func(t *testing.T) {
			o := Options{URL: database(t), Blobs: blobs(t), MaintainEvery: time.Hour}
			s := open(t, o)
			_, inbox := addAccount(t, s, "ada")
			before := leaseGroup(t, s, "a")
			if err := s.AdvanceGroup(t.Context(), before, mailstore.Progress{Rebuilt: true}); err != nil {
				t.Fatal(err)
			}
			add(t, s, inbox, mail(1, 100))
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			if foreign {
				exec(t, o.URL, `UPDATE feed SET xid = '1000000000000'`)
			}
			exec(t, o.URL, `UPDATE store SET life = '1-2-3'`)
			s = open(t, o)
			add(t, s, inbox, mail(2, 100))
			want := []mailbox.ModSeq{2, 3 + modseqJump}
			if foreign {
				want = want[1:]
			}
			if g := groupState(t, s); !g.Rebuild || g.Behind != int64(len(want)) || g.Holder != "" {
				t.Errorf("%+v", g)
			}
			if err := s.AdvanceGroup(t.Context(), before, mailstore.Progress{Rebuilt: true}); mailbox.KindOf(err) != mailbox.InUse {
				t.Errorf("progress with the lease from before the restore: %v, want kind InUse", err)
			}
			if l := leaseGroup(t, s, "a"); !l.Rebuild || l.Fence <= before.Fence {
				t.Errorf("lease %+v after %+v", l, before)
			}
			no := false
			if err := s.ChangeGroup(t.Context(), "index", mailstore.GroupChange{Rebuild: &no}); err != nil {
				t.Fatal(err)
			}
			l := leaseGroup(t, s, "a")
			events, end, err := s.ReadFeed(t.Context(), l.Cursor, 10)
			if err != nil || l.Rebuild {
				t.Fatalf("lease %+v, %v", l, err)
			}
			var got []mailbox.ModSeq
			for _, e := range events {
				got = append(got, e.Change.ModSeq)
			}
			if !slices.Equal(got, want) {
				t.Errorf("changes %d, want %d", got, want)
			}
			if err := s.AdvanceGroup(t.Context(), l, mailstore.Progress{Cursor: end}); err != nil {
				t.Fatal(err)
			}
			if g := groupState(t, s); g.Rebuild || g.Behind != 0 {
				t.Errorf("all handled: %+v", g)
			}
			if list := check(t, s, true); len(list) > 0 {
				t.Errorf("%+v", list)
			}
		})
	}
}
