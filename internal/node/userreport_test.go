package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestReportWithoutClients: a user who has never logged in gets the backend, the reason for it, and
// its problems, but not those of other backends.
func TestReportWithoutClients(t *testing.T) {
	s, _ := startQuiet(t, load(t, `
[proxy]
local = ["root@example.org"]
[[upstream]]
name = "old"
address = "127.0.0.1:1"
tls = "none"
users = ["bob@example.net", "*@example.org"]
[[upstream]]
name = "new"
address = "127.0.0.1:2"
tls = "none"
users = ["*@example.com"]
`))
	report := func(user string) admin.UserReport {
		r, err := s.admin.Do(t.Context(), admin.ReportUser{User: user})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	testwait.Until(t, "the dead server is named", func() bool { return len(report("ada@example.org").Problems) > 0 })
	if _, err := s.admin.Do(t.Context(), admin.MoveToServer{User: "eve@example.org", To: "new"}); err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string]admin.Backend{
		"Ada@example.org":  {Upstream: "old", Address: "127.0.0.1:1", Why: []string{`the name matches the pattern "*@example.org" of the [[upstream]] old`}},
		"eve@example.org":  {Upstream: "new", Address: "127.0.0.1:2", Why: []string{"an administrator has moved the user to the [[upstream]] new"}},
		"root@example.org": {Why: []string{`the name matches the pattern "root@example.org" of proxy.local`}},
		"joe@example.net":  {Why: []string{"the name matches no pattern of an [[upstream]]"}},
	} {
		r := report(user)
		got := r.Backend
		foreign := slices.ContainsFunc(r.Problems, func(p string) bool { return !strings.Contains(p, want.Upstream+"/"+want.Address) })
		if got.Upstream != want.Upstream || got.Address != want.Address || !slices.Equal(got.Why, want.Why) || foreign {
			t.Errorf("%s: %+v", user, r)
		}
	}
}

func TestReportWithoutUpstreams(t *testing.T) {
	t.Parallel()
	s := runSite(t, "")
	r, err := s.admin.Do(t.Context(), admin.ReportUser{User: "ada@example.org"})
	s.must(err)
	if r.Backend.Upstream != "" || len(r.ServerConnections) > 0 || len(r.Mailboxes) > 0 {
		t.Errorf("%+v", r)
	}
}

// TestReportWithFailingLookup: a lookup whose file is no list of users is the user's problem.
func TestReportWithFailingLookup(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	s.write("users", "no list of users\n")
	s.start(s.configure(`
		auth.source = [{ name = "users", kind = "passwd-file", file = "users" }]
		upstream = [{ name = "far", address = "127.0.0.1:1", users = ["*"], lookup = "users" }]`), Options{})
	r, err := s.admin.Do(t.Context(), admin.ReportUser{User: "ada@example.org"})
	s.must(err)
	problems := strings.Join(r.Backend.Problems, "\n")
	if r.Backend.Upstream != "far" || !strings.Contains(problems, "the user's backend cannot be determined") {
		t.Errorf("%+v", r)
	}
}
