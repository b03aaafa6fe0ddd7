package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

func TestUpstreamStatusOfServices(t *testing.T) {
	server := func(address, state string, problems ...string) admin.UpstreamServer {
		s := admin.UpstreamServer{Upstream: "pool", Address: address, Pool: true, State: state}
		for _, problem := range problems {
			s.Problems = append(s.Problems, admin.ServerProblem{Node: "n1", Service: "lmtp", State: problem, Error: "why"})
		}
		return s
	}
	withWeight := func(s admin.UpstreamServer) admin.UpstreamServer {
		s.Weight = 100
		return s
	}
	for _, test := range []struct {
		a, b           admin.UpstreamServer
		warning, fault string
	}{
		{server("a", "up"), server("b", "up"), "", "<nil>"},
		{server("a", "up"), server("b", "up", "failing"), "", "pool/b: lmtp is failing for n1 (why)"},
		{server("a", "up"), server("b", "down", "failing"), "", "<nil>"},
		{server("a", "up"), server("b", "draining", "failing"), "", "<nil>"},
		{server("a", "up"), server("b", "up", "full"), "warning: pool/b: lmtp is full for n1 (why)\n", "<nil>"},
		{server("a", "draining"), server("b", "up", "full"), "warning: pool/b: lmtp is full for n1 (why)\n",
			"pool has only full backends: further users cannot log in"},
		{server("a", "up"), withWeight(server("b", "up", "full")), "warning: pool/b: lmtp is full for n1 (why)\n",
			"pool has only full backends: further users cannot log in"},
		{server("a", "up"), withWeight(server("b", "draining")), "", "<nil>"},
		{server("a", "down"), server("b", "down"), "", "pool has no backend in use: its users cannot log in"},
	} {
		var out strings.Builder
		err := showUpstreamStatus(&out, admin.Servers{Servers: []admin.UpstreamServer{test.a, test.b}})
		if out.String() != "0 users on 2 backends\n"+test.warning || fmt.Sprint(err) != test.fault {
			t.Errorf("%+v and %+v: %q, %v", test.a, test.b, &out, err)
		}
	}
}

func TestUpstreamListNamesSilentNodes(t *testing.T) {
	for silent, want := range map[string]string{"": "", "n2 n3": "not counted, because they did not answer: n2 n3\n"} {
		var warnings strings.Builder
		a := &app{stderr: &warnings}
		err := a.showServers(io.Discard, admin.Servers{Unanswered: strings.Fields(silent)})
		if err != nil || warnings.String() != want {
			t.Errorf("without %q: %q, %v", silent, &warnings, err)
		}
	}
}

// TestUpstreamListShowsHang: an operator would drain a server that is full or failing.
func TestUpstreamListShowsHang(t *testing.T) {
	problems := []admin.ServerProblem{{Service: "imap", State: "full"}, {Service: "lmtp", State: "failing"}, {Service: "pop3", State: "unreachable"}}
	for want, server := range map[string]admin.UpstreamServer{
		"-":                            {},
		"1 user waiting for an answer": {UnansweredUsers: 1},
		"imap full, lmtp failing, pop3 unreachable":                {Problems: problems},
		"hanging, 2 users waiting for an answer, pop3 unreachable": {Hanging: true, UnansweredUsers: 2, Problems: problems},
	} {
		if got := summarizeProblems(server); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
