package upstream

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestValidityOfUnusedMailbox: like Courier, the server has a new UIDVALIDITY in each answer until
// the first SELECT. A client that opens the mailbox must get the one that lasts.
func TestValidityOfUnusedMailbox(t *testing.T) {
	for _, writes := range []bool{false, true} {
		validity, selected := 100, false
		reply := func(command string) string {
			verb, _, _ := strings.Cut(command, " ")
			if verb != "STATUS" && verb != "SELECT" && verb != "EXAMINE" {
				return ""
			}
			if !selected {
				validity++
			}
			selected = selected || verb == "SELECT"
			if verb == "STATUS" {
				return fmt.Sprintf("* STATUS INBOX (MESSAGES 0 UIDNEXT 1 UIDVALIDITY %d UNSEEN 0)\n$ OK done\n", validity)
			}
			return fmt.Sprintf("* 0 EXISTS\n* OK [UIDVALIDITY %d] valid\n$ OK done\n", validity)
		}
		oddServer(t, "UIDPLUS", reply, nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			s.lookup(mailbox.Inbox)
			opened, err := s.traits().Backend.BeginSelect(writes).Find(s.Context(), mailbox.Inbox)
			s.must(err)
			if later := s.lookup(mailbox.Inbox); later.ID != opened.ID {
				s.Errorf("writes %v: UIDVALIDITY %d has become %d", writes, opened.UIDValidity, later.UIDValidity)
			}
		})
	}
}
