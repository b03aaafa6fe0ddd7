package imapserver_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestClosedSessionIsNoFailedCommand: the backend goes away while the client only waits.
func TestClosedSessionIsNoFailedCommand(t *testing.T) {
	for _, command := range []string{"IDLE", "NOOP"} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			credential := heldCredential{holders: make(chan mailbox.CredentialHolder, 1)}
			ln, _, _, server := serveRecorded(t, credential)
			c := ln.Connect()
			defer c.Close()
			c.Send("a LOGIN alice secret\r\na SELECT INBOX\r\na " + command + "\r\n")
			synctest.Wait()
			holder := <-credential.holders
			holder.Revoked(&mailbox.Error{Kind: mailbox.Unavailable, Text: "log in again"})
			synctest.Wait()
			if got := server.Stats().Failures; got != 0 {
				t.Errorf("after %s: %d failures", command, got)
			}
		})
	}
}

// TestFailuresAreCounted: only the errors count that are not the client's.
func TestFailuresAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var storeErr error
		store := &fakeUpstream{hook: func(context.Context, memory.Step, string) error { return storeErr }}
		c := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
		defer c.Close()
		outage := &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
		var want uint64
		for _, step := range []struct {
			command string
			err     error
		}{
			{"LOGIN alice wrong", nil},
			{"LOGIN alice secret", outage},
			{"LOGIN alice secret", nil},
			{"SELECT Missing", nil},
			{"NONSENSE", nil},
			{"CREATE Work", outage},
		} {
			storeErr = step.err
			if step.err != nil {
				want++
			}
			c.Send("a " + step.command + "\r\n")
			synctest.Wait()
			if got := store.server.Stats().Failures; got != want {
				t.Errorf("%s: %d failures, want %d; response %q", step.command, got, want, c.Received())
			}
		}
	})
}
