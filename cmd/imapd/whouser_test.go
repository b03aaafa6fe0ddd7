package main

import (
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
)

// TestUserReportIsText: no text of a client or server reaches the terminal as a control character.
func TestUserReportIsText(t *testing.T) {
	const hostile = "a\x1b[2J\t\n\u009bz"
	now := time.Now()
	got := string(formatUserReport(admin.UserReport{
		User:              hostile,
		Problems:          []string{hostile},
		Backend:           admin.Backend{Upstream: "mail", Address: hostile, Why: []string{hostile}},
		Connections:       []admin.Connection{{User: hostile, Client: hostile, Mailbox: hostile}},
		ServerConnections: []admin.ServerConnections{{Limit: &admin.ServerLimit{At: now, Text: hostile}}},
		Mailboxes:         []admin.WatchedMailbox{{Mailbox: hostile, Method: admin.WatchedByPolling, PollSeconds: 4.5, MaxPollSeconds: 30}},
		Refusals:          []admin.Refusal{{Last: now, Command: hostile, Text: hostile, Cause: hostile}},
	}, now))
	if strings.Count(got, "a?[2J???z") != 12 || strings.ContainsAny(got, "\x1b\u009b") {
		t.Errorf("%q", got)
	}
	if want := "polling every 4.5s, up to 30s"; !strings.Contains(got, want) {
		t.Errorf("no %q in\n%s", want, got)
	}
}

// TestReportInRelayMode: a client has a connection to the backend before it selects a mailbox.
func TestReportInRelayMode(t *testing.T) {
	const own = "one for each client (relay mode)"
	report := admin.UserReport{User: "ada", Backend: admin.Backend{Upstream: "mail", Relay: true}}
	report.Connections = []admin.Connection{{User: "ada", Protocol: "pop3"}}
	if got := string(formatUserReport(report, time.Now())); strings.Contains(got, own) {
		t.Errorf("without an IMAP client:\n%s", got)
	}
	report.Connections = []admin.Connection{{User: "ada"}}
	if got := string(formatUserReport(report, time.Now())); !strings.Contains(got, own) {
		t.Errorf("without a mailbox:\n%s", got)
	}
	report.Mailboxes = []admin.WatchedMailbox{{Mailbox: "INBOX", Method: admin.WatchedByClient}}
	if got := string(formatUserReport(report, time.Now())); strings.Contains(got, "none yet") {
		t.Errorf("with a mailbox:\n%s", got)
	}
}
