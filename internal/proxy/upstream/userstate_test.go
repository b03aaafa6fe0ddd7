package upstream_test

import (
	"testing"

	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// TestAccountsOf: a polled mailbox has its reason, and the server's limit is remembered.
func TestAccountsOf(t *testing.T) {
	for _, c := range []struct {
		options func(*upstream.ServerOptions)
		hidden  string
		limit   int
		reason  string
	}{
		{withWatchers(1), "NOTIFY", 0, "the limit upstream.watchers is reached"},
		{nil, "NOTIFY", 3, "the backend allows no more connections"},
		{func(o *upstream.ServerOptions) { o.NoIdle = true }, "", 0, "upstream.idle is false"},
	} {
		onSite(t, 1, c.options, func(s *site) {
			s.hidden, s.limit = c.hidden, c.limit
			names := append([]string{"INBOX"}, folders(5)...)
			s.idleIn(names...).arrives(withinPoll, names...)
			store := s.nodes[0].store
			got := store.AccountsOf("ada")
			if len(got) != 1 || len(got[0].Watches) != len(names) || len(store.AccountsOf("bob")) > 0 {
				s.Fatalf("accounts of ada: %+v, of bob: %+v; want one with %d watches, and none", got, store.AccountsOf("bob"), len(names))
			}
			polled := 0
			for _, w := range got[0].Watches {
				if w.Method != upstream.WatchPoll {
					continue
				}
				polled++
				if w.Reason != c.reason || w.MaxInterval == 0 || w.Interval > w.MaxInterval {
					s.Errorf("polled mailbox %+v, want the reason %q and an interval up to its maximum", w, c.reason)
				}
			}
			limit := got[0].Connections.Limit
			if polled == 0 || limit.Open != c.limit || limit.At.IsZero() != (c.limit == 0) {
				s.Errorf("%s: %d polled mailboxes and the limit %+v, want some and the limit %d", c.reason, polled, limit, c.limit)
			}
		})
	}
}
