package lmtp

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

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
		kept    int64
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
			if c.policy != nil {
				node.o.Filters.QuotaPolicy = func() mailbox.QuotaPolicy { return *c.policy }
			}
			if c.prepare != nil {
				c.prepare(s, node)
			}
			for range mails {
				s.want("the outcome", s.outcome(node, letter("")), "250||")
			}
			kept, err := mailstore.KeptUsage(t.Context(), s.store, s.ann)
			if err != nil || kept.Messages != c.kept {
				t.Errorf("%d messages are kept, %v", kept.Messages, err)
			}
			s.wantLog(fmt.Sprintf(`"restorable":%t`, c.kept > 0))
		})
	}
}
