package admin

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestUnwatchedMailboxes: a selected mailbox without a watcher is listed, but only on a backend,
// and not the mailbox of a user for whom this one has logged in.
func TestUnwatchedMailboxes(t *testing.T) {
	r := UserReport{
		User: "ada",
		Connections: []Connection{
			{User: "ada", Mailbox: "INBOX"}, {User: "ada", Mailbox: "INBOX"}, {User: "ada", Mailbox: "Work"}, {User: "ada"},
			{User: "bob", Agent: "ada", Mailbox: "Private"},
		},
	}
	r.countClients()
	if len(r.Mailboxes) > 0 {
		t.Errorf("in the store: %+v", r.Mailboxes)
	}
	r.Backend.Upstream = "mail"
	r.Mailboxes = []WatchedMailbox{{Mailbox: "INBOX", Method: WatchedByNotify}}
	r.countClients()
	if len(r.Mailboxes) != 2 || r.Mailboxes[0].Clients != 2 || r.Mailboxes[0].Late() || r.Mailboxes[1].How() != "not watched" {
		t.Errorf("%+v", r.Mailboxes)
	}
}

// TestReportLists: only the latest refusals stay, and empty lists are arrays for scripts.
func TestReportLists(t *testing.T) {
	var r UserReport
	for i := range 2 * maxRefusals {
		r.Refusals = append(r.Refusals, Refusal{Last: time.Unix(int64(i), 0)})
	}
	r.sort()
	r.Problems = r.findProblems()
	if len(r.Refusals) != maxRefusals || r.Refusals[0].Last.Unix() != 2*maxRefusals-1 {
		t.Errorf("%+v", r.Refusals)
	}
	b, err := json.Marshal(r)
	if err != nil || strings.Contains(string(b), "null") {
		t.Errorf("%s, %v", b, err)
	}
}

func TestProblemsOfMailboxes(t *testing.T) {
	polled := WatchedMailbox{Method: WatchedByPolling, Limited: true, MaxPollSeconds: 30, Reason: "a limit"}
	r := UserReport{Mailboxes: []WatchedMailbox{polled, polled, {Method: WatchedByPolling}, {Failing: true, Limited: true}}}
	want := []string{
		"2 mailboxes can be up to 30s late, because of polling: a limit",
		"1 mailbox cannot be read on the backend, so no changes are reported",
	}
	if got := r.findProblems(); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestSlowLoginNamesItsLikelyCause(t *testing.T) {
	for want, r := range map[string]UserReport{
		"auth.throttle_exempt":   {Backend: Backend{Upstream: "mail"}, SlowLogins: []SlowLogin{{Throttled: true}}},
		"login_trusted_networks": {Backend: Backend{Upstream: "mail"}, SlowLogins: []SlowLogin{{}}},
		"the login source":       {SlowLogins: []SlowLogin{{}}},
	} {
		login := &r.SlowLogins[0]
		login.Address = "192.0.2.1"
		login.Seconds = 15
		login.Ended = time.Now()
		got := r.findProblems()
		if len(got) != 1 || !strings.HasPrefix(got[0], "a login from 192.0.2.1 took 15s") || !strings.Contains(got[0], want) {
			t.Errorf("got %q, want the slow login with %q", got, want)
		}
		login.Ended = login.Ended.Add(-time.Hour)
		if got := r.findProblems(); len(got) > 0 {
			t.Errorf("after an hour: got %q, want none", got)
		}
	}
}
