package upstream

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A recordingSource is both a changeSource and its syncer. It records the written UIDs that its
// method refresh gets.
type recordingSource struct {
	mirrorSource
	countingSyncer
	mu      sync.Mutex
	written []string
}

func (c *recordingSource) newSyncer() syncer { return c }

func (c *recordingSource) refresh(_ context.Context, _ *conn.Conn, _ bool, written imap.UIDSet) (*mailbox.Change, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written = append(c.written, written.String())
	return nil, nil
}

// record gives a mailbox a recordingSource, and watches it.
func (s *testStore) record(name string) (*recordingSource, mailbox.ID) {
	s.Helper()
	id, c := s.lookup(name).ID, new(recordingSource)
	b, err := s.box(id, "")
	s.must(err)
	b.source = c
	s.Cleanup(s.Watch(id))
	synctest.Wait()
	return c, id
}

// TestLeaderIsToldOfWrites checks that after each write on any node, the mailbox's leader gets the
// UIDs of the written messages.
func TestLeaderIsToldOfWrites(t *testing.T) {
	reply := func(command string) string {
		switch verb, rest, _ := strings.Cut(command, " "); {
		case rest == "SEARCH DELETED":
			return "* SEARCH 2 7 8 9\n$ OK done\n"
		case verb == "APPEND":
			return "$ OK [APPENDUID 7 30] done\n"
		case strings.HasPrefix(rest, "COPY"):
			return "$ OK [COPYUID 7 3:4 31,32] done\n"
		case strings.HasPrefix(rest, "MOVE"):
			return "* OK [COPYUID 7 5 33] moving\n* 5 EXPUNGE\n$ OK done\n"
		}
		return ""
	}
	oddServer(t, "IDLE UIDPLUS MOVE LITERAL+", reply, func(o *ServerOptions) { o.CompareInterval = 0 }, func(s *testStore, st *scriptedServer) {
		s.login()
		in, inbox := s.record("INBOX")
		other, there := s.record("Other")
		s.flag(inbox, uidRange(2, 4), imap.StoreFlagsAdd, imap.FlagSeen)
		s.add(there, "Subject: x\r\n\r\n")
		synctest.Wait() // the leader resyncs after the command has ended
		_, err := s.Copy(s.Context(), inbox, there, uidRange(3, 4))
		s.must(err)
		synctest.Wait()
		_, err = s.Move(s.Context(), inbox, there, uidRange(5, 5))
		s.must(err)
		synctest.Wait()
		_, err = s.Copy(s.Context(), there, there, uidRange(3, 4))
		s.must(err)
		synctest.Wait()
		_, err = s.Expunge(s.Context(), inbox, uidRange(5, 8))
		s.must(err)
		s.must(s.Rename(s.Context(), s.accountID, "INBOX", "Old"))
		_, err = s.Answer(s.Context(), "other node", appendUIDs(appendID([]byte{ask.Resync}, inbox), imap.UIDSet{{Start: 8, Stop: 8}, {Start: 12, Stop: 13}}))
		s.must(err)
		same(t, "written in INBOX", in.written, []string{"2:4", "5", "7:8", fmt.Sprint("1:", uint32(math.MaxUint32)), "8,12:13"})
		same(t, "written in Other", other.written, []string{"30", "31:32", "33", "31:32"})
	})
}

// TestLostAnswer checks that a lost answer to a write yields the kind Unknown. The node must then
// resync for changes, since sessions must see the effects of the write.
func TestLostAnswer(t *testing.T) {
	uids := uidRange(2, 4)
	for command, write := range map[string]func(s *testStore, inbox, other mailbox.ID) error{
		"UID STORE": func(s *testStore, inbox, _ mailbox.ID) error {
			_, err := s.UpdateFlags(s.Context(), inbox, uids, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen)})
			return err
		},
		"UID EXPUNGE": func(s *testStore, inbox, _ mailbox.ID) error {
			_, err := s.Expunge(s.Context(), inbox, uids)
			return err
		},
		"UID MOVE": func(s *testStore, inbox, other mailbox.ID) error {
			_, err := s.Move(s.Context(), inbox, other, uids)
			return err
		},
		"UID COPY": func(s *testStore, inbox, other mailbox.ID) error {
			_, err := s.Copy(s.Context(), inbox, other, uids)
			return err
		},
	} {
		reply := func(said string) string {
			if strings.HasPrefix(said, command) {
				return "\x00"
			}
			return ""
		}
		oddServer(t, "IDLE UIDPLUS MOVE", reply, func(o *ServerOptions) { o.CompareInterval = 0 }, func(s *testStore, _ *scriptedServer) {
			s.login()
			in, inbox := s.record("INBOX")
			other, there := s.record("Other")
			err := write(s, inbox, there)
			s.kind(err, mailbox.Unknown)
			same(t, command+": resyncs of INBOX", len(in.written), 1)
			same(t, command+": resyncs of Other", len(other.written) == 1, command == "UID MOVE" || command == "UID COPY")
		})
	}
}

// TestBounded checks that the set in a request to another node stays short.
func TestBounded(t *testing.T) {
	var set imap.UIDSet
	for i := range imap.UID(maxWritten) {
		set = append(set, imap.UIDRange{Start: 2*i + 1, Stop: 2*i + 1})
	}
	same(t, "just right", len(bounded(set)), maxWritten)
	set = append(set, imap.UIDRange{Start: 20_000, Stop: 30_000})
	same(t, "too many ranges", bounded(set), imap.UIDSet{{Start: 1, Stop: 30_000}})
	same(t, "in disorder", bounded(imap.UIDSet{{Start: 5, Stop: 6}, {Start: 1, Stop: 2}, {Start: 3, Stop: 5}}), imap.UIDSet{{Start: 1, Stop: 6}})
}
