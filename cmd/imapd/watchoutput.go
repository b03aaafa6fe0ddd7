package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/events/webhook"
)

const (
	// firstExecRetry and lastExecRetry bound the backoff after the command of --exec has failed.
	firstExecRetry, lastExecRetry = time.Second, time.Minute
	// execGrace is the time in which that command must end after it was asked to.
	execGrace = time.Second
)

// A watchOutput is the consumer of imapd watch: it prints each mail, or gives it to a command.
type watchOutput struct {
	flags          *watchFlags
	stdout, stderr io.Writer
	gone           func(context.Context, newmail.Mail) bool // see mailwatch.Single.Gone
	mails          int                                      // that were passed on
	failure        error                                    // of the command for the mail that holds up the watch; otherwise nil
}

// errMailGone means that a mail has left the mailbox after the command of --exec has failed for it.
var errMailGone = errors.New("the mail is gone")

// consume implements mailwatch.Single.Consume.
func (o *watchOutput) consume(ctx context.Context, m newmail.Mail) (done bool, err error) {
	if o.flags.onlyArrived && !m.Message.Arrived {
		return false, nil
	}
	line, err := json.Marshal(webhook.MailEvent(m))
	if err != nil {
		return false, err
	}
	line = append(line, '\n')
	if o.flags.exec != "" {
		err = o.execUntilSuccess(ctx, m, line)
	} else {
		err = writeUnlessDone(ctx, o.stdout, line)
	}
	if errors.Is(err, errMailGone) {
		return false, nil
	}
	if errors.Is(err, syscall.EPIPE) {
		return false, errReaderGone
	}
	if err != nil {
		return false, err
	}
	o.mails++
	return o.mails == o.flags.count, nil
}

// say writes a line about the watch itself.
func (o *watchOutput) say(ctx context.Context, text string) {
	_ = writeUnlessDone(ctx, o.stderr, []byte(display.Printable(text)+"\n")) // mail matters more than this line
}

// writeUnlessDone writes b, and stops waiting when ctx ends: a write to a full pipe cannot be
// interrupted. The goroutine then ends with the process.
func writeUnlessDone(ctx context.Context, w io.Writer, b []byte) error {
	written := make(chan error, 1)
	go func() {
		_, err := w.Write(b)
		written <- err
	}()
	select {
	case err := <-written:
		return err
	case <-ctx.Done():
	}
	// A reader such as head -1 leaves as soon as it has the line, which must then count as written.
	const lastChance = 100 * time.Millisecond
	select {
	case err := <-written:
		return err
	case <-time.After(lastChance):
		return context.Cause(ctx)
	}
}

// execUntilSuccess runs the command of --exec until it exits with 0, or the mail is gone. The mail
// reaches it only on its standard input, never in an argument or in the environment.
func (o *watchOutput) execUntilSuccess(ctx context.Context, m newmail.Mail, event []byte) error {
	for failures := 1; ; failures++ {
		cmd := shellCommand(ctx, o.flags.exec)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(event), unguarded(o.stdout), unguarded(o.stderr)
		cmd.WaitDelay = execGrace
		err := cmd.Run()
		if err != nil && ctx.Err() != nil && cmd.Process != nil {
			killLeftovers(cmd)
		}
		// ErrWaitDelay only says that a process in the background has kept the input open.
		if err == nil || errors.Is(err, exec.ErrWaitDelay) {
			o.failure = nil
			return nil
		}
		if ctx.Err() != nil {
			if o.failure == nil {
				o.failure = fmt.Errorf("--exec has not finished UID %d in %s", m.Message.UID, m.Mailbox.Name)
			}
			return context.Cause(ctx)
		}
		delay := backoff.Delay(firstExecRetry, lastExecRetry, failures)
		o.failure = fmt.Errorf("--exec failed for UID %d in %s: %w", m.Message.UID, m.Mailbox.Name, err)
		o.say(ctx, fmt.Sprintf("%v; trying again in %s", o.failure, delay))
		err = pause.Sleep(ctx, delay)
		if err != nil {
			return context.Cause(ctx)
		}
		if o.gone(ctx, m) {
			o.failure = nil
			o.say(ctx, fmt.Sprintf("skipping UID %d in %s: it was deleted or moved, or the mailbox was replaced", m.Message.UID, m.Mailbox.Name))
			return errMailGone
		}
	}
}
