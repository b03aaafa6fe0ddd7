package admin

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRefusedMailIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lmtp := func(status string, age time.Duration) Refusal {
			return Refusal{Protocol: "lmtp", Status: status, Text: "no", Last: time.Now().Add(-age)}
		}
		for want, refusals := range map[string][]Refusal{
			"mail for the user was deferred 1m0s ago: 451 no": {lmtp("451", time.Minute), lmtp("550", 2*time.Minute)},
			"mail for the user was rejected 2m0s ago: 550 no": {lmtp("550", 2*time.Minute)},
			"": {lmtp("451", time.Hour), {Protocol: "imap", Status: "NO", Last: time.Now()}},
		} {
			report := UserReport{Refusals: refusals}
			if got := strings.Join(report.findProblems(), "\n"); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func TestRepeatedLoginFailuresAreAProblem(t *testing.T) {
	failed := func(address string, count int, age time.Duration) Refusal {
		return Refusal{Command: "login", Reason: "wrong-password", Address: address, Count: count, Last: time.Now().Add(-age)}
	}
	report := UserReport{
		Refusals: []Refusal{
			failed("192.0.2.1", 7, time.Minute),
			failed("192.0.2.2", 2, time.Minute), // mistyped
			failed("192.0.2.3", 7, time.Hour),
			failed("192.0.2.4", 7, time.Minute), // corrected
			{Command: "SELECT", Status: "NO", Count: 7, Last: time.Now()},
		},
		Connections: []Connection{{Address: "192.0.2.1", Since: time.Now().Add(-time.Hour)}, {Address: "192.0.2.4", Since: time.Now()}},
	}
	const want = "7 logins from 192.0.2.1 have failed: wrong password"
	if got := strings.Join(report.findProblems(), "\n"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExpiredSessionIsAProblem(t *testing.T) {
	ended := func(address, code string) Refusal {
		return Refusal{Status: "BYE", Code: code, Text: "no", Address: address, Count: 1, Last: time.Now().Add(-time.Minute)}
	}
	report := UserReport{
		Refusals: []Refusal{
			ended("192.0.2.1", "EXPIRED"),
			ended("192.0.2.2", "EXPIRED"),     // has the new password
			ended("192.0.2.3", "UNAVAILABLE"), // will try again
		},
		Connections: []Connection{{Address: "192.0.2.2", Since: time.Now()}},
	}
	const want = "the client at 192.0.2.1 was disconnected, and has not logged in again: BYE [EXPIRED] no"
	if got := strings.Join(report.findProblems(), "\n"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
