package console

import (
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

func TestPagesNameTheReachedLimit(t *testing.T) {
	s, b := newKeepingSite(t)
	own := newBrowser(t, s).logIn(ada, adaPassword)
	s.deliver(t, ada, "Subject: a\n\nText.\n")
	s.deliver(t, ada, "Subject: b\n\nText.\n")
	pages := func() []*browser {
		return []*browser{new(*b.get("/users")), b.get(userPath(ada)), own.get("/account")}
	}
	for want, limits := range map[string]mailbox.QuotaLimits{
		"limit of 2 messages reached": {Storage: 2 << 20, Messages: 2},
		"limit of 42 B reached":       {Storage: 42, Messages: 3},
		"limit of 1 folder reached":   {Storage: -1, Messages: -1, Mailboxes: 1},
	} {
		carryOut(t, s, admin.SetQuota{User: ada, Limits: &limits})
		for _, page := range pages() {
			page.sees(want)
		}
	}

	carryOut(t, s, admin.SetQuota{User: ada, Limits: &mailbox.QuotaLimits{Storage: 43, Messages: 3}})
	for _, page := range pages() {
		page.sees("42 B of 43 B", "2 of 3").misses(" B reached", "messages reached")
	}

	shared := mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: -1, Messages: 2}}
	if err := s.store.SetSharedQuota(t.Context(), "@example.org", shared); err != nil {
		t.Fatal(err)
	}
	for _, page := range pages() {
		page.sees("@example.org: limit of 2 messages reached")
	}
}
