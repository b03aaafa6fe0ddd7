package main

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/status"
)

func TestNagiosStates(t *testing.T) {
	warning := status.Problem{Severity: status.Warning, Text: "Slow |\nbackend."}
	critical := status.Problem{Severity: status.Critical, Text: "Down."}
	for code, c := range []struct {
		problems []status.Problem
		want     string
	}{
		0: {nil, "STARLING OK: 0 IMAP clients on 0 nodes | clients=0 nodes=0 problems=0\n"},
		1: {[]status.Problem{warning}, "STARLING WARNING: Slow / backend. | clients=0 nodes=0 problems=1\n"},
		2: {[]status.Problem{critical, warning}, "STARLING CRITICAL: Down. (and 1 more problem) | clients=0 nodes=0 problems=2\n"},
	} {
		var out strings.Builder
		state := nagiosOK
		if err := writeNagios(&out, status.Summary{Problems: c.problems}); err != nil {
			state = nagiosFailure(&out, err)
		}
		if int(state) != code || out.String() != c.want {
			t.Errorf("got %d and %q, want %d and %q", state, &out, code, c.want)
		}
	}
}

func TestNagiosFailures(t *testing.T) {
	_, file := folder(t, "")
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"--nagios", 2, "STARLING CRITICAL: no server is running"},
		{"--nagios --json", 3, "STARLING UNKNOWN: --nagios cannot be combined"},
		{"--typo --nagios", 3, "STARLING UNKNOWN: unknown flag"},
		{"--nagios -c " + file + ".missing", 3, "STARLING UNKNOWN: no configuration"},
	} {
		var out strings.Builder
		code := run(strings.Fields("status -c "+file+" "+c.args), nil, &out, t.Output())
		if code != c.code || !strings.HasPrefix(out.String(), c.want) || strings.Count(out.String(), "\n") != 1 {
			t.Errorf("%+v: got %d and %q", c, code, &out)
		}
	}
}
