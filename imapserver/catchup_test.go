package imapserver_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestExpungeAfterOtherNode: another node has acknowledged \Deleted on a known and on a new message,
// and its events have not arrived. Both messages are removed.
func TestExpungeAfterOtherNode(t *testing.T) {
	for command, want := range map[string]string{"EXPUNGE": "* 2 EXPUNGE\r\n", "UID EXPUNGE 2,4": "* 2 EXPUNGE\r\n", "CLOSE": ". OK CLOSE"} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			ctx, store := t.Context(), &fakeUpstream{}
			conn := openUpstream(t, store)
			other := store.world.Open(memory.Node{Publish: func([]mailbox.Event) {}})
			defer other.Close()
			alice, err := other.User(ctx, "alice")
			must(err)
			inbox, err := other.Lookup(ctx, alice.Account, mailbox.Inbox)
			must(err)
			deleted := mailbox.Flags{System: mailbox.Deleted}
			_, err = other.UpdateFlags(ctx, inbox.ID, imap.UIDSetNum(2), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: deleted})
			must(err)
			draft, err := other.Receive(ctx, strings.NewReader("Subject: new\r\n\r\n"), 100)
			must(err)
			defer draft.Discard()
			_, err = other.Append(ctx, inbox.ID, []mailstore.Incoming{{Draft: draft, Flags: deleted}})
			must(err)

			conn.Send(". " + command + "\r\n. STATUS INBOX (MESSAGES)\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.Contains(got, want) || !strings.Contains(got, "(MESSAGES 2)") {
				t.Errorf("%s: got %q", command, got)
			}
		})
	}
}
