package imapserver_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestAnswerAmongNews shows that a FETCH is answered although others change flags each time that it
// reads the store. It must not wait until the changes stop, and must not report an expunge.
func TestAnswerAmongNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		const most = 50
		var change func()
		changes := 0
		conn, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
			if change != nil && op == "Page" && step == memory.Before && changes < most {
				changes++
				change()
			}
			return nil
		})
		do := func(command string) string {
			conn.Send(". " + command + "\r\n")
			synctest.Wait()
			return conn.Received()
		}
		do("LOGIN alice secret")
		do("SELECT INBOX")
		other, inbox := store.silent(t)
		expunged, err := other.UpdateFlags(t.Context(), inbox.ID, imap.UIDSetNum(1),
			mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Deleted}})
		if err != nil || expunged.Change == nil {
			t.Fatal(err)
		}
		if _, err := other.Expunge(t.Context(), inbox.ID, imap.UIDSetNum(1)); err != nil {
			t.Fatal(err)
		}
		op := imap.StoreFlagsDel
		change = func() {
			op = imap.StoreFlagsAdd + imap.StoreFlagsDel - op
			if _, err := other.UpdateFlags(t.Context(), inbox.ID, imap.UIDSetNum(2),
				mailstore.FlagUpdate{Op: op, Flags: mailbox.Flags{System: mailbox.Flagged}}); err != nil {
				t.Error(err)
			}
		}
		if got := do("FETCH 3 FLAGS"); strings.Contains(got, "EXPUNGE") || !strings.Contains(got, "\r\n. OK ") {
			t.Errorf("FETCH: %q", got)
		}
		if changes == 0 || changes == most {
			t.Errorf("FETCH was answered after %d changes, want at least one, and fewer than all", changes)
		}
		change = nil
		if got := do("NOOP"); !strings.Contains(got, "* 1 EXPUNGE") {
			t.Errorf("NOOP: %q", got)
		}
	})
}
