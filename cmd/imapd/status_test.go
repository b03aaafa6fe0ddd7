package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/status"
)

// TestStatusWithoutServer: it fails, and does not open the store as other commands do.
func TestStatusWithoutServer(t *testing.T) {
	dir := t.TempDir()
	file, data := filepath.Join(dir, "config.toml"), filepath.Join(dir, "data")
	if err := os.WriteFile(file, []byte("tls.certificates = []\nserver.data_dir = 'data'\nlisten = [{ address = '127.0.0.1:0', protocol = 'imap' }]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out, complaint strings.Builder
	code := run([]string{"status", "--config", file}, strings.NewReader(""), &out, &complaint)
	if code != exitFailure || out.Len() > 0 || !strings.Contains(complaint.String(), "no server is running") {
		t.Errorf("exit code %d: %s%s", code, &out, &complaint)
	}
	if _, err := os.Stat(data); err == nil {
		t.Error("the data directory was created")
	}
}

func TestStatusText(t *testing.T) {
	now := time.Now()
	summary := status.Summary{
		Problems: []status.Problem{{
			Severity: status.Critical, Text: "It is down.", Cause: "\x1b[2Jrefused\nOK", Remedy: "Start it.",
			Users: strings.Fields("a b c d e f"), UserCount: 40, Nodes: []string{"n1", "n2"}, Since: now.Add(-3 * time.Minute),
		}},
		Notes:  []status.Problem{{Kind: "k", Text: "One.", Remedy: "Wait."}, {Kind: "k", Text: "Two.", Remedy: "Wait."}},
		Rates:  status.Rates{Deliveries: 0.5, Events: 1, Notifications: 2},
		Nodes:  []status.Node{{Clients: 2}, {Clients: 1}},
		Recent: status.Traffic{Commands: 10, Errors: 3, Failures: 1, BackendP99: 1},
	}
	const want = `NOT OK: 1 problem.

CRITICAL: It is down.
  Cause:  ?[2Jrefused?OK
  Users:  a, b, c, d, e and 35 more
  Seen:   by n1, n2 for 3 minutes
  Remedy: Start it.

NOTE: One.
NOTE: Two.
  Remedy: Wait.

3 IMAP clients on 2 nodes.
Per second: 0.5 deliveries, 1.0 events, 2.0 notifications.
Last 5 minutes: 10 commands, 1 server error.
p99 latency: backend response ≤ 1 s.
`
	var out strings.Builder
	if err := writeStatus(&out, summary, false, now); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}

func TestStatusFoldsNotesAboutClients(t *testing.T) {
	summary := status.Summary{Healthy: true, Notes: []status.Problem{
		{Kind: status.BadCommands, Severity: status.Note, Text: "One."},
		{Kind: status.LoginsRefused, Severity: status.Note, Text: "Two."},
		{Kind: status.LoginsRefused, Severity: status.Note, Text: "Three."},
	}}
	const digest = "3 notes about individual clients: invalid commands, refused logins."
	for _, allNotes := range []bool{false, true} {
		var out strings.Builder
		if err := writeStatus(&out, summary, allNotes, time.Now()); err != nil {
			t.Fatal(err)
		}
		got := out.String()
		folded := strings.HasPrefix(got, "OK: no problems.\n") && strings.Contains(got, digest) && !strings.Contains(got, "NOTE:")
		listed := strings.Count(got, "NOTE:") == 3 && !strings.Contains(got, digest)
		if folded == allNotes || listed != allNotes {
			t.Errorf("with --notes=%v: got\n%s", allNotes, got)
		}
	}
}
