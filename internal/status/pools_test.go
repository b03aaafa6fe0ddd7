package status

import (
	"errors"
	"fmt"
	"os"
	"slices"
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
	silent := health.Status{Service: health.IMAP, State: health.Full, Outcome: health.Busy, Err: os.ErrDeadlineExceeded}
	named := health.Status{Service: health.IMAP, State: health.Failing, Err: errors.New("Temporary authentication failure")}
	atLimit := health.Status{Service: health.IMAP, State: health.Failing, SparesSessions: true, Err: errors.New("Internal error occurred")}
	drained := server("a:143", PoolServer{Unanswered: 2})
	drained.Decided = backendDraining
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
			[]BackendFacts{server("a:143", PoolServer{Unanswered: 1}, failing), healthy},
			[]string{"has not answered stay there"}, "upstream down",
		},
		"a hang takes all login processes": {
			[]BackendFacts{server("a:143", hanging, silent), healthy},
			[]string{"has been hanging", "kill -9"}, "process_limit",
		},
		"a hang takes all mail processes": {
			[]BackendFacts{server("a:143", hanging, atLimit), healthy},
			[]string{"has been hanging", "kill -9", "Internal error occurred"}, "Its log has the reason",
		},
		"a short hang takes all login processes": {
			[]BackendFacts{server("a:143", PoolServer{HangsFor: time.Minute}, silent), healthy},
			[]string{"stay there"}, "fail over",
		},
		"a short hang has one remedy": {
			[]BackendFacts{server("a:143", PoolServer{HangsFor: time.Minute}, silent), healthy},
			[]string{"whether its mount hangs"}, "process_limit",
		},
		"a hang with a named cause": {
			[]BackendFacts{server("a:143", hanging, named), healthy},
			[]string{"has been hanging", "Temporary authentication failure", "user database"}, "mount",
		},
		"a drain leaves users": {[]BackendFacts{drained, healthy}, []string{"warning move_delayed", "2 users", "kill -9"}, "critical"},
		"a slow command":       {[]BackendFacts{server("a:143", PoolServer{Unanswered: 1}), healthy}, nil, "backend"},
		"users wait beside unanswered work": {
			[]BackendFacts{server("a:143", PoolServer{UsersWaitFor: time.Minute, Unanswered: 1}, failing), healthy},
			[]string{"return_delayed"}, "upstream down",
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

// TestNamedCauseWinsAcrossNodes: only the second node has got the server's error.
func TestNamedCauseWinsAcrossNodes(t *testing.T) {
	b := &BackendFacts{Upstream: "mail", Address: "a:143", HangsFor: criticalHang}
	named := serviceProblem(b, health.Status{Service: health.IMAP, State: health.Failing, Err: errors.New("no user database")})
	got := joinProblems([]Node{
		{Name: "n1", Report: Report{Problems: withHang(b, nil, true)}},
		{Name: "n2", Report: Report{Problems: withHang(b, []Problem{named}, true)}},
	})
	if len(got) != 1 || got[0].Cause != named.Cause || got[0].Remedy != named.Remedy {
		t.Errorf("got %+v", got)
	}
}

// TestHangingLabel: the table does not call a hanging server failing, for which the remedy is a drain.
func TestHangingLabel(t *testing.T) {
	hanging := BackendFacts{Upstream: "mail", Address: "a:143", Pool: true, HangsFor: criticalHang}
	unaware := BackendFacts{Upstream: "mail", Address: "a:143", Pool: true}
	var nodes [2]Node
	nodes[0].Report.Backends = describeBackends([]BackendFacts{hanging})
	nodes[1].Report.Backends = describeBackends([]BackendFacts{unaware})
	if got := joinBackends(nodes[:])[0]; got.Label() != "hanging" || got.State != "failing" {
		t.Errorf("got %+v", got)
	}
	if got := joinBackends(nodes[1:])[0]; got.Label() != BackendOK {
		t.Errorf("without the hang: got %+v", got)
	}
}

// TestLabelNamesTheService: only if no node sees the same or a worse state for the whole server.
func TestLabelNamesTheService(t *testing.T) {
	lmtp := Backend{State: "unreachable", Affected: []string{"lmtp"}}
	for want, other := range map[string]Backend{
		"lmtp unreachable":       {State: "slow"},
		"lmtp, pop3 unreachable": {State: "unreachable", Affected: []string{"pop3"}},
		"unreachable":            {State: "unreachable"},
	} {
		nodes := []Node{{Report: Report{Backends: []Backend{lmtp}}}, {Report: Report{Backends: []Backend{other}}}}
		for range nodes {
			if got := joinBackends(nodes)[0].Label(); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			slices.Reverse(nodes)
		}
	}
}

// TestFrozenServer: the problem has the users who were cut off. Only a server that may resume must be killed.
func TestFrozenServer(t *testing.T) {
	for outcome, mayResume := range map[health.Outcome]bool{health.Busy: true, health.Timeout: true, health.Refused: false} {
		silent := health.Status{Service: health.IMAP, State: health.Unreachable, Outcome: outcome, Err: os.ErrDeadlineExceeded}
		frozen := BackendFacts{Upstream: "mail", Address: "a:143", Pool: true, Statuses: []health.Status{silent}, CutOff: []string{"ada"}}
		other := BackendFacts{Upstream: "mail", Address: "b:143", Pool: true, Works: true, TakesUsers: true}
		c := checker{Facts: &Facts{Backends: []BackendFacts{frozen, other}}}
		p := c.withPoolEffects(&frozen, backendProblems(&frozen))[0]
		if strings.Contains(p.Remedy, "must not resume") != mayResume || !slices.Equal(p.Users, []string{"ada"}) {
			t.Errorf("outcome %v: %+v", outcome, p)
		}
	}
}

// TestHangingLMTP: the users are those whose mail waits, not those with IMAP clients.
func TestHangingLMTP(t *testing.T) {
	silent := health.Status{Service: health.LMTP, State: health.Unreachable, Outcome: health.Busy, Err: os.ErrDeadlineExceeded}
	b := BackendFacts{Upstream: "mail", Address: "a:143", Pool: true, Users: []string{"reader"}, Statuses: []health.Status{silent}}
	b.Symptoms.Recipients = []string{"recipient"}
	for _, p := range []Problem{backendProblems(&b)[0], hangProblem(&b, true)} {
		if !slices.Equal(p.Users, []string{"recipient"}) {
			t.Errorf("%s: %q", p.Text, p.Users)
		}
	}
}

// TestStoppedMaster: Dovecot's sessions go on, but it starts no processes.
func TestStoppedMaster(t *testing.T) {
	silent := func(service health.Service, state health.State) health.Status {
		return health.Status{Service: service, State: state, Outcome: health.Busy, SessionsAnswer: state == health.Full, Err: os.ErrDeadlineExceeded}
	}
	for name, statuses := range map[string][]health.Status{
		"sessions answer": {silent(health.IMAP, health.Full), silent(health.LMTP, health.Unreachable), silent(health.POP3, health.Full)},
		"they are idle":   {silent(health.IMAP, health.Unreachable), silent(health.LMTP, health.Unreachable)},
	} {
		stopped := BackendFacts{Upstream: "mail", Address: "a:143", Pool: true, Statuses: statuses, Users: []string{"ada"}, Waiting: []string{"ada", "bob"}}
		other := BackendFacts{Upstream: "mail", Address: "b:143", Pool: true, Works: true, TakesUsers: true}
		c := checker{Facts: &Facts{Backends: []BackendFacts{stopped, other}}}
		c.checkBackends()
		if len(c.problems) != 1 {
			t.Fatalf("%s: got %+v", name, c.problems)
		}
		p := c.problems[0]
		if p.Severity != Critical || !slices.Equal(p.Users, stopped.Waiting) || !strings.HasSuffix(p.Remedy, stopRemedy(&stopped)) {
			t.Errorf("%s: got %+v", name, p)
		}
	}
}
