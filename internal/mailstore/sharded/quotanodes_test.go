package sharded

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestSharedQuotaNodes lets 64 writers on three nodes fill a limit that the accounts of two shards
// share. The writers must never exceed the limit, but must be able to use its last byte from every
// node.
func TestSharedQuotaNodes(t *testing.T) {
	list := shards(t, 2)
	var nodes []*Store
	for range 3 {
		nodes = append(nodes, open(t, Options{Shards: list, TempDir: t.TempDir()}))
	}
	accounts, boxes := spread(t, nodes[0], slices.Repeat([]string{list[0].Name, list[1].Name, list[1].Name}, 3)...)
	const limit = 100_000
	if err := nodes[0].SetSharedQuota(t.Context(), "@family", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: limit, Messages: -1}, Add: accounts}); err != nil {
		t.Fatal(err)
	}
	fill := func(s *Store, box mailbox.ID, size int) (imap.UID, error) {
		d, err := s.Receive(t.Context(), bytes.NewReader(bytes.Repeat([]byte{'x'}, size)), 1<<20)
		if err != nil {
			return 0, err
		}
		defer d.Discard()
		a, err := s.Append(t.Context(), box, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(imap.FlagDeleted)}})
		if err != nil {
			return 0, err
		}
		return a.Change.Added[0].Start, nil
	}
	var full atomic.Bool
	var writers sync.WaitGroup
	for w := range 64 {
		writers.Go(func() {
			s, box := nodes[w%3], boxes[w%len(boxes)]
			for n := 0; !full.Load(); n++ {
				uid, err := fill(s, box, 100+(w*31+n*17)%900)
				if err == nil && n == 1 { // gives some of the account's part back
					_, err = s.Expunge(t.Context(), box, imap.UIDSetNum(uid))
				}
				switch kind := mailbox.KindOf(err); {
				case err == nil, kind == mailbox.Unavailable: // too many writers need a larger part at the same time
				case kind == mailbox.OverQuota:
					full.Store(true)
				default:
					t.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	for i, s := range nodes {
		_, q, err := s.AllQuotas(t.Context(), accounts[0])
		if err != nil || len(q) != 1 || q[0].Accounts != int64(len(accounts)) {
			t.Fatalf("%+v, %v", q, err)
		}
		left := limit - int(q[0].Usage.Storage)
		if left < 0 {
			t.Fatalf("the limit is exceeded by %d bytes", -left)
		}
		if i < len(nodes)-1 {
			left /= 2
		}
		for ; left > 0; left -= min(left, 1000) {
			if _, err := fill(s, boxes[i], min(left, 1000)); err != nil {
				t.Fatalf("node %d cannot use the last %d bytes: %v", i, left, err)
			}
		}
	}
	for i, s := range nodes {
		if _, err := fill(s, boxes[i], 1); mailbox.KindOf(err) != mailbox.OverQuota {
			t.Errorf("node %d: a byte beyond the limit: %v", i, err)
		}
	}
	for _, a := range accounts {
		if was, is, err := nodes[0].RecountQuota(t.Context(), a, false); err != nil || was != is {
			t.Errorf("recount: was %+v, is %+v, %v", was, is, err)
		}
	}
}
