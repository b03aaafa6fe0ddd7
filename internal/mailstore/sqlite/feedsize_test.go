package sqlite

import (
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// TestFeedSize sets and clears a flag many times. The events must not fill the disk, not even after
// a restart.
func TestFeedSize(t *testing.T) {
	t.Parallel()
	const limit = 20_000
	dir := dirWithSchema(t)
	o := Options{Dir: dir, FeedSize: limit, MaintainEvery: time.Hour}
	s := open(t, o)
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 200))
	toggle := func(n int) {
		for i := range n {
			op := []imap.StoreFlagsOp{imap.StoreFlagsAdd, imap.StoreFlagsDel}[i%2]
			if _, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 1}}, mailstore.FlagUpdate{Op: op, Flags: mailbox.NewFlags("Work")}); err != nil {
				t.Fatal(err)
			}
		}
	}
	size := func() (n int64) {
		t.Helper()
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := s.read(t.Context(), "test", func(c *sqlite3.Conn) error {
			_, err := row(c, `SELECT sum(length(event)) FROM feed`, func(r *sqlite3.Stmt) { n = r.Int(0) })
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return n
	}
	waitFor(t, func() bool { return s.surveyed.Load() != 0 })
	toggle(1000)
	if n := size(); n > limit+limit/10 || n < limit/2 {
		t.Errorf("the feed has %d bytes", n)
	}
	toggle(300)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, o)
	waitFor(t, func() bool { return s.surveyed.Load() != 0 })
	end, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	toggle(100)
	if n := size(); n > limit+limit/10 || n < limit/2 {
		t.Errorf("after a restart the feed has %d bytes", n)
	}
	if events, _, err := s.ReadFeed(t.Context(), end, 1000); err != nil || len(events) != 100 {
		t.Errorf("%d events, %v", len(events), err)
	}
}
