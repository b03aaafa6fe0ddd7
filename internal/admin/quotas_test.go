package admin

import (
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestQuotaChanges: two administrators have read the same limits, and each changes another one. Both
// changes stay.
func TestQuotaChanges(t *testing.T) {
	s := dial(t, NewHandler(newService(t))).Service
	if _, err := s.Do(t.Context(), NewUser{Name: "alice", Password: "a long password"}); err != nil {
		t.Fatal(err)
	}
	for _, l := range []mailbox.QuotaLimits{{Storage: 1000, Messages: KeepLimit, Mailboxes: KeepLimit}, {Storage: KeepLimit, Messages: 7, Mailboxes: KeepLimit}} {
		stale := l.Over(mailbox.Unlimited)
		if _, err := s.Do(t.Context(), SetQuota{User: "alice", Limits: &stale, Changes: &l}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Do(t.Context(), SetSharedQuota{Name: "@family", Limits: &stale, Each: &stale, Changes: &l, EachChanges: &l}); err != nil {
			t.Fatal(err)
		}
	}
	want := mailbox.QuotaLimits{Storage: 1000, Messages: 7}
	if q, err := s.Do(t.Context(), GetQuota{User: "alice"}); err != nil || q.Limits != want {
		t.Errorf("own limits: %+v, %v", q, err)
	}
	if list, err := s.Do(t.Context(), ListSharedQuotas{}); err != nil || len(list) != 1 || list[0].Limits != want || *list[0].Each != want {
		t.Errorf("shared limits: %+v, %v", list, err)
	}
}

// TestCopyDomainQuota: a renamed domain keeps its limits, unless the new name has limits already.
func TestCopyDomainQuota(t *testing.T) {
	s := newService(t)
	for name, storage := range map[string]int64{"@m.example": 1, "@z.example": 2} {
		if err := s.Store.SetSharedQuota(t.Context(), name, mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: storage}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, to := range []string{"@a.example", "@z.example"} {
		if err := s.copyDomainQuota(t.Context(), "@m.example", to); err != nil {
			t.Fatal(err)
		}
	}
	list, err := s.Store.SharedQuotaList(t.Context())
	if err != nil || len(list) != 3 || list[0].Limits.Storage != 1 || list[2].Limits.Storage != 2 {
		t.Errorf("%+v, %v", list, err)
	}
}

// TestRecountOfEmptyName: an unset variable in a script must not select all users.
func TestRecountOfEmptyName(t *testing.T) {
	if err := newService(t).Each(t.Context(), Recount{Users: []string{""}, Repair: true}, func(Recounted) {}); err == nil {
		t.Error("the empty name was accepted")
	}
}
