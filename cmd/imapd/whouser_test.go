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
