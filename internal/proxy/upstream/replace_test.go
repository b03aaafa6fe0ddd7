package upstream

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestReplace checks that a server with REPLACE gets one command.
func TestReplace(t *testing.T) {
	for name, c := range map[string]struct {
		answer, uids string
		kind         mailbox.Kind
	}{
		"done":    {"* OK [APPENDUID 7 30] ready\n* 2 EXPUNGE\n$ OK done\n", "7 30", 0},
		"refused": {"$ NO [OVERQUOTA] full\n", "0 ", mailbox.OverQuota},
		"no such": {"$ NO [TRYCREATE] no\n", "0 ", mailbox.NonExistent},
		"lost":    {"\x00", "0 ", mailbox.Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			oddServer(t, "REPLACE UIDPLUS LITERAL+", func(command string) string {
				if strings.HasPrefix(command, "UID REPLACE") {
					return c.answer
				}
				if command == "" { // the line after the message
					return "* OK\n"
				}
				return ""
			}, nil, func(s *testStore, st *scriptedServer) {
				s.login()
				from, to := s.lookup("INBOX").ID, s.lookup("Other").ID
				d, err := s.Receive(s.Context(), strings.NewReader("x"), 1)
				s.must(err)
				defer d.Discard()
				st.came()
				r, err := s.Replace(s.Context(), from, 2, to, mailstore.Incoming{Draft: d})
				same(t, "kind", mailbox.KindOf(err), c.kind)
				same(t, "UIDs", fmt.Sprint(r.UIDValidity, " ", r.UIDs), c.uids)
				same(t, "commands", st.came()[:2], []string{`SELECT "INBOX"`, `UID REPLACE 2 "Other" {1}`})
			})
		})
	}
}

// TestReplaceOnConnectionWithoutIt: such a server would run the lines of the message as commands.
func TestReplaceOnConnectionWithoutIt(t *testing.T) {
	oddServer(t, "UIDPLUS LITERAL+", nil, nil, func(s *testStore, st *scriptedServer) {
		s.login()
		inbox := s.lookup("INBOX").ID
		d, err := s.Receive(s.Context(), strings.NewReader("x"), 1)
		s.must(err)
		defer d.Discard()
		_, err = s.Replace(s.Context(), inbox, 2, inbox, mailstore.Incoming{Draft: d})
		same(t, "kind", mailbox.KindOf(err), mailbox.Unavailable)
		if sent := strings.Join(st.came(), "\n"); strings.Contains(sent, "REPLACE") {
			t.Errorf("the server got %q", sent)
		}
	})
}
