package imapserver_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestSelectWithoutFlags shows SELECT with QRESYNC when the store fails after the first responses.
// The mailbox is still open: its messages stay recent (RFC 3501 §2.3.2), and the flags that
// the client has missed follow later. Until then no HIGHESTMODSEQ includes them (RFC 7162 §3.2).
func TestSelectWithoutFlags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var away atomic.Bool
		conn, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
			if away.Load() && op == "Page" && step == memory.Before {
				return &mailbox.Error{Kind: mailbox.Unavailable, Op: op}
			}
			return nil
		})
		do := func(command string) string {
			conn.Send(". " + command + "\r\n")
			synctest.Wait()
			return conn.Received()
		}
		do("LOGIN alice secret")
		do("ENABLE QRESYNC")
		_, validity, _ := strings.Cut(do("EXAMINE INBOX"), "[UIDVALIDITY ")
		validity, _, _ = strings.Cut(validity, "]")
		other, inbox := store.silent(t)
		if _, err := other.UpdateFlags(t.Context(), inbox.ID, imap.UIDSetNum(2),
			mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Flagged}}); err != nil {
			t.Fatal(err)
		}
		away.Store(true)
		answer := do("SELECT INBOX (QRESYNC (" + validity + " 4))")
		if !strings.Contains(answer, "* 3 RECENT") || !strings.Contains(answer, "\r\n. OK [READ-WRITE]") {
			t.Errorf("SELECT: %q", answer)
		}
		if i := strings.LastIndex(answer, "[HIGHESTMODSEQ "); i < 0 || !strings.HasPrefix(answer[i:], "[HIGHESTMODSEQ 4]") {
			t.Errorf("the last HIGHESTMODSEQ is not 4: %q", answer)
		}
		away.Store(false)
		if answer = do("NOOP"); !strings.Contains(answer, "* 2 FETCH (UID 2 FLAGS (\\Flagged \\Recent) MODSEQ (5))") {
			t.Errorf("NOOP after the outage: %q", answer)
		}
	})
}

// TestExamineClaimed shows that EXAMINE does not show messages as recent that a session on another
// node has claimed (RFC 3501 §2.3.2).
func TestExamineClaimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		conn, store := serveMemory(t, func(context.Context, memory.Step, string) error { return nil })
		second := store.ln.Connect()
		for _, c := range []interface{ Send(string) }{conn, second} {
			c.Send(". LOGIN alice secret\r\n")
		}
		conn.Send(". EXAMINE INBOX\r\n") // keeps open a tracker that will not hear of the claim below
		synctest.Wait()
		if got := conn.Received(); !strings.Contains(got, "* 3 RECENT") {
			t.Fatalf("before the claim, three messages must be recent: %q", got)
		}
		other, inbox := store.silent(t)
		if _, err := other.ClaimRecent(t.Context(), inbox.ID, 3); err != nil {
			t.Fatal(err)
		}
		second.Send(". EXAMINE INBOX\r\n")
		synctest.Wait()
		if got := second.Received(); !strings.Contains(got, "* 1 RECENT") {
			t.Errorf("after a claim of two messages, one must be recent: %q", got)
		}
	})
}

// TestRecentOfOneMoment shows that RECENT counts the same messages as EXISTS, including messages
// whose EXPUNGE has not been sent yet.
func TestRecentOfOneMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var expunge func(imap.UID)
		var claiming atomic.Bool
		conn, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
			if step == memory.Before && op == "ClaimRecent" && claiming.CompareAndSwap(true, false) {
				expunge(1)
			}
			return nil
		})
		_, inbox := store.silent(t)
		expunge = func(uid imap.UID) {
			if _, err := store.UpdateFlags(t.Context(), inbox.ID, imap.UIDSetNum(uid),
				mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Deleted}}); err != nil {
				t.Error(err)
			}
			if _, err := store.Expunge(t.Context(), inbox.ID, imap.UIDSetNum(uid)); err != nil {
				t.Error(err)
			}
		}
		ask(conn, ". LOGIN alice secret")
		claiming.Store(true)
		if got := ask(conn, ". SELECT INBOX"); claiming.Load() || !strings.Contains(got, "* 3 EXISTS\r\n* 3 RECENT\r\n") {
			t.Errorf("SELECT: %q", got)
		}
		if got := ask(conn, ". NOOP"); !strings.HasPrefix(got, "* 1 EXPUNGE\r\n* 2 RECENT\r\n") {
			t.Errorf("NOOP: %q", got)
		}
		expunge(2)
		store.deliver(t, inbox.ID)
		if got := ask(conn, ". FETCH 2 UID"); !strings.Contains(got, "* 3 EXISTS\r\n* 3 RECENT\r\n") {
			t.Errorf("FETCH: %q", got)
		}
		if got := ask(conn, ". NOOP"); !strings.HasPrefix(got, "* 1 EXPUNGE\r\n* 2 RECENT\r\n") {
			t.Errorf("NOOP after FETCH: %q", got)
		}
	})
}
