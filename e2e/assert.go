//go:build unix

package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// Within calls f until it returns true. The test fails after the time limit.
func Within(t *testing.T, limit time.Duration, what string, f func() bool) {
	t.Helper()
	end := time.Now().Add(limit)
	for {
		begun := time.Now()
		if f() {
			return
		}
		if begun.After(end) {
			t.Fatalf("not within %v: %s", limit, what)
		}
		testwait.Pace(context.Background(), pauseAfterPoll(time.Since(begun)))
	}
}

// pauseAfterPoll is longer after a slow poll, such as a command of imapd. Otherwise waiting tests
// would keep the processors busy.
func pauseAfterPoll(took time.Duration) time.Duration {
	const shortest, longest = 20 * time.Millisecond, time.Second
	return min(max(4*took, shortest), longest)
}

// Started stops a server at the end of the test. If the server is not installed, the test is
// skipped.
func Started[S interface{ Close() error }](t *testing.T, server S, err, missing error) S {
	t.Helper()
	if errors.Is(err, missing) && !Strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	return server
}

// Must fails the test if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// WantOutput checks that the output contains all texts.
func WantOutput(t *testing.T, output string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(output, text) {
			t.Errorf("the commands have not printed %q", text)
		}
	}
}

// SkipIfShort leaves a slow variant of a test to make release-check.
func SkipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("runs with make release-check")
	}
}
