package status

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

func TestPoolProblems(t *testing.T) {
	server := func(address string, facts PoolServer, statuses ...health.Status) BackendFacts {
		return BackendFacts{Upstream: "mail", Address: address, Pool: true, PoolServer: facts, Statuses: statuses}
	}
	dead := health.Status{Service: health.IMAP, State: health.Unreachable, Outcome: health.Refused}
	failing := health.Status{Service: health.LMTP, State: health.Failing}
	healthy := server("b:143", PoolServer{Works: true, TakesUsers: true})
	reserved := server("b:143", PoolServer{Works: true})
	hanging := PoolServer{HangsFor: criticalHang, TakesUsers: true}
	unresolved := healthy
	unresolved.ResolverFailure = errors.New("connection refused")

	for name, tt := range map[string]struct {
		backends []BackendFacts
		has      []string
		lacks    string
	}{
		"a short hang": {[]BackendFacts{server("a:143", PoolServer{HangsFor: time.Minute}), healthy}, nil, "backend"},
		"one server hangs": {
			[]BackendFacts{server("a:143", hanging, failing), healthy},
			[]string{"critical backend_failing", "stay", "kill -9", "upstream down mail/a:143"}, "answers, but",
		},
		"all servers hang": {
			[]BackendFacts{server("a:143", hanging), server("b:143", hanging)},
			[]string{"critical backend_failing", "leave the servers alone"}, "upstream down",
		},
		"an unanswered mail": {
			[]BackendFacts{server("a:143", PoolServer{HasUnanswered: true}, failing), healthy},
			[]string{"has not answered stay there"}, "kill -9",
		},
		"users wait": {
			[]BackendFacts{server("a:143", PoolServer{UsersWaitFor: 80500 * time.Millisecond}, dead), healthy},
			[]string{"return_delayed", "81 seconds", "upstream down mail/a:143"}, "fail over",
		},
		"users of a removed server wait": {
			[]BackendFacts{server("a:143", PoolServer{AwaitedFor: 80500 * time.Millisecond, Works: true, TakesUsers: true})},
			[]string{"return_delayed", "81 seconds", "removed"}, "upstream down",
		},
		"a failover": {[]BackendFacts{server("a:143", PoolServer{}, dead), healthy}, []string{"fail over"}, "weight"},
		"only weight 0 works": {
			[]BackendFacts{server("a:143", PoolServer{TakesUsers: true}, dead), reserved},
			[]string{"critical upstream_unused", "upstream weight mail/b:143"}, "fail over",
		},
		"weight 0 beside another": {[]BackendFacts{server("a:143", healthy.PoolServer), reserved}, nil, "weight"},
		"the resolver fails":      {[]BackendFacts{unresolved}, []string{"warning resolver_failing", "connection refused"}, "critical"},
	} {
		c := checker{Facts: &Facts{Backends: tt.backends}}
		c.checkBackends()
		var text string
		for _, p := range c.problems {
			text += fmt.Sprintln(p.Severity, p.Kind, p.Text, p.Cause, p.Impact, p.Remedy)
		}
		for _, part := range tt.has {
			if !strings.Contains(text, part) {
				t.Errorf("%s: %q is missing in %q", name, part, text)
			}
		}
		if strings.Contains(text, tt.lacks) {
			t.Errorf("%s: %q is in %q", name, tt.lacks, text)
		}
	}
}
