package main

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/events/newmail"
)

func TestFailingMailBlocksUntilItIsGone(t *testing.T) {
	t.Parallel()
	flags := &watchFlags{exec: "exit 3"}
	var said strings.Builder
	out := &watchOutput{flags: flags, stdout: io.Discard, stderr: &said}
	out.gone = func(context.Context, newmail.Mail) bool {
		err := flags.outcome(watchEnd{err: errWatchTimeout, failure: out.failure, started: true})
		if err == nil || !strings.Contains(err.Error(), "exit status 3") {
			t.Errorf("--timeout while the mail waits: %v", err)
		}
		return true
	}
	done, err := out.consume(t.Context(), newmail.Mail{})
	if done || err != nil || out.mails != 0 || out.failure != nil {
		t.Errorf("done: %v, %v; %d mails; failure: %v", done, err, out.mails, out.failure)
	}
	if !strings.Contains(said.String(), "or the mailbox was replaced") {
		t.Errorf("a reason is missing in %q", &said)
	}
}

func TestTimeoutWhileCommandRuns(t *testing.T) {
	flags := &watchFlags{exec: "exit 0"}
	out := &watchOutput{flags: flags, stdout: io.Discard, stderr: io.Discard}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errWatchTimeout)
	err := out.execUntilSuccess(ctx, newmail.Mail{}, nil)
	err = flags.outcome(watchEnd{err: err, failure: out.failure, started: true})
	if err == nil || !strings.Contains(err.Error(), "has not finished") {
		t.Errorf("--timeout before the command has finished: %v", err)
	}
}
