package upstream

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// TestRenamedElsewhere renames a mailbox on the server, and lets different operations notice that
// it is missing. If the server has mailbox IDs, sessions must learn the new name. Otherwise they
// must learn that the mailbox was deleted.
func TestRenamedElsewhere(t *testing.T) {
	fetch := func(s *testStore, id mailbox.ID) {
		a := s.traits().Backend.Fetch(s.Context(), id, uidRange(1, 1), nil, &imapwire.FetchItems{Size: true})
		for a.Next() != 0 {
		}
		a.Close()
	}
	for name, notice := range map[string]func(s *testStore, id mailbox.ID){
		"fetch":    fetch,
		"twice":    func(s *testStore, id mailbox.ID) { fetch(s, id); fetch(s, id) },
		"look":     func(s *testStore, _ mailbox.ID) { _, _ = s.Lookup(s.Context(), s.accountID, "One") },
		"write":    func(s *testStore, id mailbox.ID) { _, _ = s.Expunge(s.Context(), id, uidRange(1, 1)) },
		"list":     func(s *testStore, _ mailbox.ID) { s.names() },
		"watching": func(s *testStore, id mailbox.ID) { s.Cleanup(s.Watch(id)) },
	} {
		for now, want := range map[string][2]string{"Two": {"renamed One Two", "deleted One"}, "INBOX": {"deleted One", "deleted One"}} {
			for i, caps := range []string{"OBJECTID UIDPLUS", "UIDPLUS"} {
				t.Run(fmt.Sprint(name, " ", now, " ", caps), func(t *testing.T) {
					there := "One"
					reply := func(command string) string {
						verb, rest, _ := strings.Cut(command, " ")
						switch verb {
						case "LIST":
							return "* LIST () \"/\" " + there + "\n$ OK done\n"
						case "STATUS", "SELECT", "EXAMINE":
							id := ""
							if i == 0 {
								id = " MAILBOXID (" + map[string]string{"One": "F1", "Two": "F1", "INBOX": "F2"}[there] + ")"
							}
							switch {
							case !strings.HasPrefix(rest, `"`+there+`"`):
								return "$ NO [NONEXISTENT] no such mailbox\n"
							case verb == "STATUS":
								return fmt.Sprintf("* STATUS %s (MESSAGES 1 UIDVALIDITY 7 UIDNEXT 2%s)\n$ OK done\n", there, id)
							}
						}
						return ""
					}
					oddServer(t, caps, reply, func(o *ServerOptions) { o.MaxConnections = 1 }, func(s *testStore, st *scriptedServer) {
						s.login()
						id := s.lookup("One").ID
						st.set(func() { there = now })
						notice(s, id)
						synctest.Sleep(time.Second)
						same(t, "events", s.published(), []string{want[i]})
						same(t, "same ID", s.lookup(now).ID == id, strings.HasPrefix(want[i], "renamed"))
					})
				})
			}
		}
	}
}
