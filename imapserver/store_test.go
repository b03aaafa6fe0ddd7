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

// TestExpungedDuringStore: if a message is expunged while STORE runs, the answer is NO for numbers
// (RFC 2180 §4.2.3), and OK for UIDs, which may name messages that do not exist (RFC 9051 §6.4.9).
func TestExpungedDuringStore(t *testing.T) {
	for command, want := range map[string]string{"STORE": ". NO [EXPUNGEISSUED]", "UID STORE": ". OK"} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			var meanwhile func()
			conn, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
				if op == "UpdateFlags" && step == memory.Before {
					meanwhile()
				}
				return nil
			})
			other, inbox := store.silent(t)
			meanwhile = func() {
				second := imap.UIDSetNum(2)
				_, err := other.UpdateFlags(t.Context(), inbox.ID, second, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Deleted}})
				if err == nil {
					_, err = other.Expunge(t.Context(), inbox.ID, second)
				}
				if err != nil {
					t.Error(err)
				}
			}
			conn.Send("a LOGIN alice secret\r\nb SELECT INBOX\r\n. " + command + " 2 +FLAGS (\\Seen)\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.Contains(got, "\n"+want) {
				t.Errorf("%s: got\n%swant %s", command, got, want)
			}
		})
	}
}
