package imapserver_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// ask sends a command and returns the responses.
func ask(c *imaptest.Conn, command string) string {
	c.Send(command + "\r\n")
	synctest.Wait()
	return c.Received()
}

// deliver appends a message to alice's INBOX.
func (f *fakeUpstream) deliver(t *testing.T, inbox mailbox.ID) {
	draft, err := f.Receive(t.Context(), strings.NewReader("Subject: x\r\n\r\n"), 1<<20)
	if err != nil {
		t.Error(err)
		return
	}
	defer draft.Discard()
	if _, err := f.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: draft}}); err != nil {
		t.Error(err)
	}
}

// TestSelectTellsOneMoment shows that changes during SELECT are reported after its answer, because
// clients count from the EXISTS in it.
func TestSelectTellsOneMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var store *fakeUpstream
		var inbox mailstore.Info
		var changes atomic.Bool
		conn, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
			if step == memory.Before && op == "ClaimRecent" && changes.CompareAndSwap(true, false) {
				store.deliver(t, inbox.ID)
				if _, err := store.UpdateFlags(t.Context(), inbox.ID, imap.UIDSetNum(1),
					mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Deleted}}); err != nil {
					t.Error(err)
				}
				if _, err := store.Expunge(t.Context(), inbox.ID, imap.UIDSetNum(1)); err != nil {
					t.Error(err)
				}
			}
			return nil
		})
		_, inbox = store.silent(t)
		ask(conn, ". LOGIN alice secret")
		changes.Store(true)
		opened := ask(conn, ". SELECT INBOX")
		if changes.Load() || !strings.Contains(opened, "* 3 EXISTS\r\n") || strings.Count(opened, "EXISTS") != 1 || strings.Contains(opened, "EXPUNGE") {
			t.Errorf("SELECT is answered with %q", opened)
		}
		if got, want := ask(conn, ". NOOP"), "* 1 EXPUNGE\r\n* 3 EXISTS\r\n"; !strings.HasPrefix(got, want) {
			t.Errorf("the next command reports %q, want %q", got, want)
		}
	})
}

// TestRecentInOneSession: two sessions claim \Recent, and the store answers one claim later than
// the other. Each message must be recent in exactly one session (RFC 3501 §2.3.2).
func TestRecentInOneSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var slow atomic.Bool
		one, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
			if step == memory.Before && op == "ClaimRecent" && slow.CompareAndSwap(true, false) {
				time.Sleep(time.Second)
			}
			return nil
		})
		_, inbox := store.silent(t)
		clients := []*imaptest.Conn{one, store.ln.Connect()}
		for _, c := range clients {
			ask(c, ". LOGIN alice secret")
			ask(c, ". SELECT INBOX")
			ask(c, ". IDLE")
		}
		slow.Store(true)
		for range 2 {
			store.deliver(t, inbox.ID)
			synctest.Wait()
		}
		time.Sleep(2 * time.Second)
		recent := map[string]int{}
		for _, c := range clients {
			ask(c, "DONE")
			for line := range strings.Lines(ask(c, ". FETCH 4:5 (FLAGS)")) {
				if strings.Contains(line, `\Recent`) {
					recent[line[:len("* 4")]]++
				}
			}
		}
		if recent["* 4"] != 1 || recent["* 5"] != 1 {
			t.Errorf("number of sessions in which each message is recent: %v, want 1 each", recent)
		}
	})
}
