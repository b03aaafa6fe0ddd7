package imapserver_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestNotifyAfterOutage shows that the client gets all notifications when a store that has failed
// works again.
func TestNotifyAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var fails atomic.Value // name of the method that fails
		fails.Store("")
		conn, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
			if op == fails.Load() && step == memory.Before {
				return &mailbox.Error{Kind: mailbox.Unavailable, Op: op}
			}
			return nil
		})
		conn.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n" +
			". NOTIFY SET (selected (MessageNew (RFC822.SIZE) MessageExpunge)) (personal (MailboxName))\r\n")
		settle()
		conn.Received()
		_, inbox := store.silent(t)
		other := store.world.Open(memory.Node{Publish: store.bus.Publish})
		for _, c := range []struct {
			fails  string
			change func() error
			now    string // the response during the failure
			later  string // the response afterwards
		}{
			{"List", func() error { _, err := other.Create(t.Context(), inbox.Account, "New", nil); return err }, "", `* LIST (\HasNoChildren) "/" "New"`},
			{"Page", func() error {
				draft, err := other.Receive(t.Context(), strings.NewReader("Subject: y\r\n\r\n"), 100)
				if err != nil {
					return err
				}
				defer draft.Discard()
				_, err = other.Append(t.Context(), inbox.ID, []mailstore.Incoming{{Draft: draft}})
				return err
			}, "* 4 EXISTS\r\n* 4 RECENT", "* 4 FETCH (UID 4 RFC822.SIZE 14)"},
		} {
			fails.Store(c.fails)
			if err := c.change(); err != nil {
				t.Fatal(err)
			}
			synctest.Sleep(3 * time.Second)
			if got := strings.TrimSpace(conn.Received()); got != c.now {
				t.Errorf("while %s fails: %q, want %q", c.fails, got, c.now)
			}
			fails.Store("")
			synctest.Sleep(3 * time.Second)
			if got := strings.TrimSpace(conn.Received()); got != c.later {
				t.Errorf("after %s has failed: %q, want %q", c.fails, got, c.later)
			}
		}
	})
}
