package lmtp

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A keepingStore counts expunged mail as kept, which the store in memory does not.
type keepingStore struct {
	FilterStore
	kept uint32
}

func (s *keepingStore) Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	s.kept++
	return s.FilterStore.Expunge(ctx, box, uids)
}

func (s *keepingStore) KeptMailboxes(context.Context, mailbox.AccountID) ([]mailstore.Info, error) {
	return []mailstore.Info{{Counts: mailbox.Counts{Messages: s.kept, Size: int64(s.kept) * 100}}}, nil
}

func TestDiscardedMailCanBeRestored(t *testing.T) {
	const mails = 3
	roomy := mailbox.QuotaPolicy{MinKept: 1 << 20}
	fewMessages := mailbox.Unlimited
	fewMessages.Messages = 1
	siteRules := filepath.Join(t.TempDir(), "before.sieve")
	if err := os.WriteFile(siteRules, []byte("discard;"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		policy  *mailbox.QuotaPolicy
		prepare func(s *filterSite, node *Server)
		kept    uint32
	}{
		"by default":        {policy: &roomy, kept: mails},
		"without retention": {},
		"at the bound":      {policy: &mailbox.QuotaPolicy{MinKept: discardShare}, kept: 1},
		"near the quota": {policy: &mailbox.QuotaPolicy{MinKept: 1 << 20, Warnings: []int{80}}, prepare: func(s *filterSite, _ *Server) {
			s.must(s.store.SetQuota(s.Context(), s.ann, &fewMessages))
		}},
		"by the site": {policy: &roomy, prepare: func(_ *filterSite, node *Server) {
			node.o.Filters.Runner.SetSite(filters.Site{Before: filters.ReadSiteRules(siteRules, true)})
		}},
		"with a failing store": {policy: &roomy, prepare: func(s *filterSite, _ *Server) { s.fail("Append", mailbox.Unavailable) }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFilterSite(t)
			s.script("discard;")
			node := s.node()
			store := &keepingStore{FilterStore: node.o.Filters.Store}
			node.o.Filters.Store = store
			if c.policy != nil {
				node.o.Filters.QuotaPolicy = func() mailbox.QuotaPolicy { return *c.policy }
			}
			if c.prepare != nil {
				c.prepare(s, node)
			}
			for range mails {
				s.want("the outcome", s.outcome(node, letter("")), "250||")
			}
			if store.kept != c.kept {
				t.Errorf("%d messages are kept", store.kept)
			}
			s.wantLog(fmt.Sprintf(`"restorable":%t`, c.kept > 0))
		})
	}
}
