package imapimport_test

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestModSeqsOnlyGrow: a client that knows a mod-sequence of the old server must learn all later changes.
func TestModSeqsOnlyGrow(t *testing.T) {
	const known = 1 << 40
	inbox := newBox("INBOX", "", "a")
	inbox.modseq = known
	there := &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{inbox}}
	bring(t, there, func(n *localAccount) {
		wantAbove := func(when string, remote mailbox.ModSeq) {
			n.whole()
			list, err := n.store.List(n.Context())
			if err != nil {
				n.Fatal(err)
			}
			if got := list[0].ModSeq; got <= remote {
				n.Errorf("%s: got HIGHESTMODSEQ %d, want more than %d", when, got, remote)
			}
		}
		// This server names its HIGHESTMODSEQ only in STATUS, so the second run is the first to use it.
		wantAbove("first run", 1<<31)
		wantAbove("unchanged folder", known)

		there.override = func(command string) string {
			if !strings.HasPrefix(command, "EXAMINE") {
				return ""
			}
			var selected *oldMailbox
			return "* OK [HIGHESTMODSEQ 2199023255552] m\r\n" + there.answer(command, &selected)
		}
		inbox.messages = nil
		wantAbove("changed folder", 2*known)
	})
}
