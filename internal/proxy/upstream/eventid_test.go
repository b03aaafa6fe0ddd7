package upstream_test

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/mailbox"
)

// TestOneIDForEachSpelling: ada and Ada each have a publisher, and both give a new message one ID.
func TestOneIDForEachSpelling(t *testing.T) {
	for _, hidden := range []string{"", "OBJECTID", "QRESYNC"} {
		onSite(t, 2, nil, func(s *site) {
			s.hidden = hidden
			s.client(0, "secret", "SELECT INBOX")
			other := s.open(s.nodes[1].ln)
			other.ok("LOGIN Ada secret")
			other.ok("SELECT INBOX")
			for range 2 {
				elapse(time.Second)
				s.direct().ok(appendTo("INBOX", "new"))
			}
			elapse(time.Second)

			accounts := make(map[string][]mailbox.AccountID) // by ID
			s.set(func() {
				for _, e := range s.published {
					if e.Change == nil || e.Change.Truncated || len(e.Change.Added) == 0 {
						continue
					}
					id := changeform.ID(e)
					accounts[id] = append(accounts[id], e.Account)
				}
			})
			if len(accounts) != 2 {
				t.Errorf("without %q: two messages have %d IDs, want 2", hidden, len(accounts))
			}
			for _, list := range accounts {
				if len(list) != 2 || list[0] == list[1] {
					t.Errorf("without %q: an ID has the accounts %v, want two different ones", hidden, list)
				}
			}
		})
	}
}

// TestOneIDForWriterAndObserver: one publisher learns of a change from its client's command, and the other
// from the server.
func TestOneIDForWriterAndObserver(t *testing.T) {
	onSite(t, 2, nil, func(s *site) {
		direct := s.direct()
		direct.ok("CREATE Other")
		for range 6 {
			direct.ok(appendTo("INBOX", "old"))
		}
		writer := s.client(0, "secret", "SELECT INBOX")
		observer := s.open(s.nodes[1].ln)
		observer.ok("LOGIN Ada secret")
		observer.ok("SELECT INBOX")
		for _, command := range []string{
			`STORE 2 +FLAGS (\Seen)`,
			`STORE 4,1:3 +FLAGS (\Seen)`,
			`STORE 5,3,1 +FLAGS.SILENT (zebra Apple)`,
			`STORE 6,1:2 +FLAGS (\Deleted)`,
			"FETCH 5 BODY[]",
			"EXPUNGE",
			"COPY 1:2 INBOX",
			"MOVE 3,1 Other",
			appendTo("INBOX", "new"),
		} {
			elapse(2 * time.Second)
			s.set(func() { s.published = nil })
			writer.ok(command)
			elapse(2 * time.Second)

			var ids []string
			s.set(func() {
				for _, e := range s.published {
					if e.Change != nil && e.Name == mailbox.Inbox && e.Change.Prev != 0 {
						ids = append(ids, changeform.ID(e))
					}
				}
			})
			if len(ids) != 2 || ids[0] != ids[1] {
				t.Errorf("%.30q: IDs %v, want one twice", command, ids)
			}
		}
	})
}
