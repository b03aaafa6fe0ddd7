package upstream

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestWriteAndLeave: after any write, other sessions get a hint, and the mailbox is checked for events even
// if the client leaves it at once. After the logout the node has no connection left.
func TestWriteAndLeave(t *testing.T) {
	one := uidRange(1, 1)
	writes := map[string]func(s *testStore, inbox mailbox.ID) error{
		"STORE": func(s *testStore, inbox mailbox.ID) error {
			_, err := s.UpdateFlags(s.Context(), inbox, one, mailstore.FlagUpdate{Op: imap.StoreFlagsSet})
			return err
		},
		"EXPUNGE": func(s *testStore, inbox mailbox.ID) error {
			_, err := s.Expunge(s.Context(), inbox, one)
			return err
		},
		"MOVE": func(s *testStore, inbox mailbox.ID) error {
			_, err := s.Move(s.Context(), inbox, s.lookup("Other").ID, one)
			return err
		},
	}
	answer := replying(map[string]string{
		"SELECT":      strings.Replace(examined(10, 10), "READ-ONLY", "READ-WRITE", 1),
		"UID STORE":   "* 1 FETCH (FLAGS ())\n",
		"UID EXPUNGE": "* VANISHED 1\n$ OK [HIGHESTMODSEQ 11] done\n",
		"UID MOVE":    "* VANISHED 1\n",
	})
	distant := func(command string) string {
		synctest.Sleep(2 * near)
		return answer(command)
	}
	for name, write := range writes {
		for line := range uint64(2) { // with 1, the server numbers the changes
			t.Run(name, func(t *testing.T) {
				oddServer(t, "IDLE UIDPLUS MOVE", distant, nil, func(s *testStore, st *scriptedServer) {
					s.login()
					inbox := s.lookup("INBOX").ID
					b := s.boxes[inbox][0]
					source := &recordingSource{mailbox: "INBOX"}
					b.source = source
					b.Line = line
					leave := s.Watch(inbox)
					synctest.Sleep(time.Second)
					before := source.checks()

					s.must(write(s, inbox))
					leave()
					synctest.Sleep(time.Second)
					same(t, "a hint", b.lastHint.Load() != nil, true)
					same(t, "checked", source.checks() > before, true)
					same(t, "still watched", b.currentWatcher() != nil, false)
					synctest.Sleep(time.Hour)
					same(t, "the client is still logged in", s.account(s.accountID) != nil, true)

					s.EndLogin(s.accountID)
					synctest.Sleep(time.Hour)
					open, _ := st.count()
					same(t, "connections", open, 0)
					same(t, "the account is kept", s.account(s.accountID) != nil, false)
				})
			})
		}
	}
}

func (c *recordingSource) checks() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.written)
}

// TestCloseGivesAHint: other sessions must look for removed messages, unless the server has refused CLOSE.
func TestCloseGivesAHint(t *testing.T) {
	for answer, want := range map[string]bool{"$ OK done\n": true, "\x00": true, "$ NO never\n": false} {
		reply := func(command string) string { return map[string]string{"CLOSE": answer}[command] }
		oddServer(t, "UIDPLUS", reply, nil, func(s *testStore, _ *scriptedServer) {
			s.o.NoWebhooks = true
			s.login()
			inbox := s.lookup("INBOX").ID
			_, err := remote{store: s.Store, id: s.accountID}.ExpungeOnClose(s.Context(), inbox)
			same(t, "success", err == nil, strings.Contains(answer, "OK"))
			same(t, "a hint after "+answer, s.boxes[inbox][0].lastHint.Load() != nil, want)
		})
	}
}

// TestSelectedMailboxDuringDelete: only the client's own mailbox stays selected, unless it is the deleted one.
func TestSelectedMailboxDuringDelete(t *testing.T) {
	for _, c := range []struct {
		caps, selected, own, deleted string
		want                         []string // before DELETE
	}{
		{"UNSELECT", "Work", "Work", "Old", nil},
		{"UNSELECT", "Work", "Work", "Work", []string{"UNSELECT"}},
		{"UNSELECT", "Work", "INBOX", "Old", []string{"UNSELECT"}},
		{"", "Work", "INBOX", "Old", []string{`EXAMINE "INBOX"`}},
		{"", "INBOX", "Work", "Old", nil},
	} {
		oddServer(t, c.caps, nil, nil, func(s *testStore, st *scriptedServer) {
			s.login()
			w := writer{s.Store, s.lookup(c.own).ID}
			s.lookup(c.deleted)
			s.flag(s.lookup(c.selected).ID, uidRange(1, 1), imap.StoreFlagsAdd, imap.FlagSeen)
			st.came()
			s.must(w.Delete(s.Context(), s.accountID, c.deleted))
			got := slices.DeleteFunc(st.came(), func(command string) bool {
				return !slices.Contains([]string{"SELECT", "EXAMINE", "UNSELECT", "CLOSE"}, verbOf(command))
			})
			if !slices.Equal(got, c.want) {
				t.Errorf("%+v: got %q", c, got)
			}
		})
	}
}

// TestCopyToUnknownDestination: the copies are announced under the ID by which other sessions know the mailbox.
func TestCopyToUnknownDestination(t *testing.T) {
	reply := replying(map[string]string{"UID COPY": "$ OK [COPYUID 7 1 11] done\n"})
	oddServer(t, "UIDPLUS", reply, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		client := remote{store: s.Store, id: s.accountID, session: s.latestSession(s.accountID)}
		dest, done, err := client.Destination(s.Context(), "Other")
		s.must(err)
		defer done()
		_, err = s.Copy(s.Context(), s.lookup("INBOX").ID, dest.ID, uidRange(1, 1))
		s.must(err)
		same(t, "mailbox of the hint", s.tracked[dest.ID].lastHint.Load().Mailbox, s.lookup("Other").ID)
	})
}

// TestExpungeOnTheWatchersConnection: the watcher sees each removal there, so no SEARCH is needed.
func TestExpungeOnTheWatchersConnection(t *testing.T) {
	oddServer(t, "IDLE UIDPLUS", nil, nil, func(s *testStore, st *scriptedServer) {
		s.login()
		_, inbox := s.record("INBOX")
		_, err := s.Expunge(s.Context(), inbox, uidRange(1, 1))
		s.must(err)
		same(t, "searched", slices.Contains(st.came(), "UID SEARCH DELETED"), false)
	})
}
