package status

import (
	"testing"
	"time"
)

func TestDifferentDatabases(t *testing.T) {
	type identities = map[string]string
	for _, test := range []struct {
		name        string
		n1, n2      identities
		text, cause string
	}{
		{name: "the same", n1: identities{"": "mail"}, n2: identities{"": "mail"}},
		{name: "embedded stores"},
		{name: "an older node, or an outage", n1: identities{"": "mail"}},
		{name: "a shard is being added", n1: identities{"": "mail", "b": "second"}, n2: identities{"": "mail"}},
		{
			name: "a restored copy", n1: identities{"": "restored"}, n2: identities{"": "mail"},
			text: "The nodes use different databases.", cause: "n2: mail; n1: restored",
		},
		{
			name: "one shard", n1: identities{"": "mail", "b": "new"}, n2: identities{"": "mail", "b": "old"},
			text: "The nodes use different databases for the shard b.", cause: "n1: new; n2: old",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			now := time.Now()
			nodes := []Node{
				{Name: "n1", Report: new(Monitor).Update(&Facts{Time: now, Store: StoreFacts{Identities: test.n1}})},
				{Name: "n2", Report: new(Monitor).Update(&Facts{Time: now, Store: StoreFacts{Identities: test.n2}})},
			}
			problems := Summarize(nodes, nil, now).Problems
			if test.text == "" {
				if len(problems) > 0 {
					t.Fatalf("false alarm: %+v", problems)
				}
				return
			}
			if len(problems) != 1 || problems[0].Severity != Critical || problems[0].Text != test.text || problems[0].Cause != test.cause {
				t.Fatalf("problems: %+v", problems)
			}
		})
	}
}

func TestDatabasesDuringFailover(t *testing.T) {
	var first, second Monitor
	now := time.Now()
	healthy := func(a, b string) bool {
		return Summarize([]Node{
			{Name: "n1", Report: first.Update(&Facts{Time: now, Store: StoreFacts{Identities: map[string]string{"": a}}})},
			{Name: "n2", Report: second.Update(&Facts{Time: now, Store: StoreFacts{Identities: map[string]string{"": b}}})},
		}, nil, now).Healthy
	}
	if !healthy("primary", "primary") {
		t.Error("an alarm for one database")
	}
	now = now.Add(time.Hour)
	if !healthy("primary", "standby") {
		t.Error("an alarm for a failover between the answers of two nodes")
	}
	now = now.Add(failoverGrace)
	if healthy("primary", "standby") {
		t.Error("no alarm for a node that stays on the old primary")
	}
}
