package main

import (
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

func TestTraceUsage(t *testing.T) {
	for args, want := range map[string]string{
		"":                     "name a user, or give --address",
		"--address nowhere":    `"nowhere" is not an IP address or network`,
		"alice --duration 0s":  "--duration must be above 0",
		"alice --duration 25h": "at most 24h",
	} {
		var stdout, stderr strings.Builder
		code := run(strings.Fields("trace "+args), strings.NewReader(""), &stdout, &stderr)
		if code != exitUsage || !strings.Contains(stderr.String(), want) {
			t.Errorf("trace %s: exit code %d, %q", args, code, &stderr)
		}
	}
}

func TestTraceOutput(t *testing.T) {
	at := time.Date(2026, 3, 1, 9, 30, 5, 7e6, time.Local)
	var out strings.Builder
	printer := tracePrinter{out: &out}
	for _, l := range []tracing.Line{
		{Time: at, Node: "n1\x1b", Kind: tracing.Started, Text: "tracing"},
		{Time: at, Node: "n2", Kind: tracing.Response, Session: "abcdef-1", Connection: "client-2", Memory: true, Text: "a OK"},
	} {
		if err := printer.print(l); err != nil {
			t.Fatal(err)
		}
	}
	const want = `09:30:05.007 n1\x1b -          -          *  tracing
09:30:05.007 n2     abcdef-1   client-2   <m a OK
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
