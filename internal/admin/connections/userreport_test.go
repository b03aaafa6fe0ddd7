package connections

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/status"
)

func TestUserProblems(t *testing.T) {
	all := []status.Problem{
		{Kind: status.BackendSlow, Subject: "mail/a:993", Text: "a is slow.", Cause: "3 s"},
		{Kind: status.BackendUnreachable, Subject: "mail/b:993", Text: "b"},
		{Kind: status.UpstreamUnused, Subject: "other", Text: "unused"},
		{Kind: status.MailboxesPolled, Subject: "mail", Users: []string{"ada"}, Text: "polled"},
		{Kind: status.GrantFailing, Subject: "mail", Users: []string{"ada"}, Text: "grant"},
		{Kind: status.UserLimit, Subject: "mail/a:993", Users: []string{"cat"}, Text: "another user's limit"},
		{Kind: status.QuorumLost, Text: "quorum"},
		{Kind: status.LinkCut, Text: "link"},
		{Kind: status.StoreFull, Text: "disk"},
		{Kind: status.UsersFailing, Subject: "mail/a:993", Users: []string{"cat"}, Text: "another user's errors"},
		{Kind: status.BackupOld, Text: "backup"},
	}
	got := userProblems(all, "ada", admin.Backend{Upstream: "mail", Address: "a:993", Pool: true})
	if !slices.Equal(got, []string{"a is slow: 3 s", "grant", "quorum", "link"}) {
		t.Errorf("on an upstream: %q", got)
	}
	got = userProblems(all, "bob", admin.Backend{Upstream: "mail", Address: "b:993"})
	if !slices.Equal(got, []string{"b", "link"}) {
		t.Errorf("outside of a pool: %q", got)
	}
	got = userProblems(all, "bob", admin.Backend{})
	if !slices.Equal(got, []string{"link", "disk"}) {
		t.Errorf("in the store: %q", got)
	}
}

func TestExplainPool(t *testing.T) {
	for want, found := range map[string]admin.UserServer{
		"moved the user to this backend":          {Address: "a:993", Moved: "pool/a:993"},
		"moved the user to b:993, but":            {Address: "a:993", Moved: "pool/b:993", Used: true},
		"keeps all sessions":                      {Address: "a:993", Moved: "pool", Used: true},
		"choose this backend at the next login, ": {Address: "a:993"},
	} {
		if got := explainPool(found); !strings.Contains(got, want) {
			t.Errorf("%+v: %s", found, got)
		}
	}
}
