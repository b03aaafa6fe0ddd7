package status

import (
	"strings"
	"testing"
)

func TestBacklogsWarnIfTheyLast(t *testing.T) {
	unwatched := []UserMailboxes{{"old", "ann", 2}, {"old", "bob", 1}}
	limited := map[string]int{"old": 2}
	for name, c := range map[string]struct {
		facts Facts
		text  string
	}{
		"unwatched":           {Facts{Unwatched: unwatched}, "not watching 3 open mailboxes"},
		"reconnecting slowly": {Facts{Unwatched: unwatched, RateLimited: limited}, "not watching 3 open mailboxes"},
		"the rate of logins":  {Facts{RateLimited: limited}, "queued 2 logins"},
		"CPU time":            {Facts{AwaitingCPU: 70}, "short of CPU time, and has queued 70 logins"},
	} {
		n := newTestNode(t)
		n.Facts = c.facts
		n.Time = noon
		if p := n.after(0).Problems[0]; p.Severity != Note || !strings.Contains(p.Text, c.text) {
			t.Errorf("%s, at first: %+v", name, p)
		}
		p := n.after(3 * Interval).Problems[0]
		if p.Severity != Warning || strings.Contains(p.Remedy, "login_interval") != (c.facts.RateLimited != nil) {
			t.Errorf("%s, later: %+v", name, p)
		}
		n.Facts = Facts{Time: n.Time}
		n.want("")
	}
}
