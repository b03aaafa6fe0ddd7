package imapserver_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestSelectUsesTrackedID: under the plain ID, clients with different credentials would share a tracker.
// The fake's TrackedID is that of an empty mailbox, so EXISTS shows which ID the tracker has read.
func TestSelectUsesTrackedID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		store := &fakeUpstream{backend: &fakeBackend{}, mail: []string{"Subject: x\r\n\r\n"}}
		conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
		alice, err := store.User(t.Context(), "alice")
		if err != nil {
			t.Fatal(err)
		}
		empty, err := store.Create(t.Context(), alice.Account, "Empty", nil)
		if err != nil {
			t.Fatal(err)
		}
		store.backend.trackedID = func(mailbox.ID) mailbox.ID { return empty.ID }

		conn.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n")
		synctest.Wait()
		if got := conn.Received(); !strings.Contains(got, "* 0 EXISTS\r\n") {
			t.Errorf("got %q, want the messages of the tracked ID", got)
		}
	})
}
