package upstream

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A recordingSource is both a changeSource and its syncer. It records the written UIDs that its
// method refresh gets.
type recordingSource struct {
	mirrorSource
	countingSyncer
	mailbox string
	mu      sync.Mutex
	written []string
}

func (c *recordingSource) newSyncer() syncer { return c }

// begin checks all messages.
func (c *recordingSource) begin(ctx context.Context, on *imapclient.Conn) (*mailbox.Change, error) {
	c.mu.Lock()
	c.written = append(c.written, "all")
	c.mu.Unlock()
	return nil, on.Do(ctx, &imapclient.Select{Mailbox: c.mailbox})
}

func (c *recordingSource) refresh(_ context.Context, _ *imapclient.Conn, _ refreshScope, written imap.UIDSet) (*mailbox.Change, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if uidset.Count(written) == math.MaxUint32 { // in place of begin, if the watcher has kept its connection
		c.written = append(c.written, "all")
	} else {
		c.written = append(c.written, written.String())
	}
	return nil, nil
}

// record gives a mailbox a recordingSource, and watches it.
func (s *testStore) record(name string) (*recordingSource, mailbox.ID) {
	s.Helper()
	id, c := s.lookup(name).ID, &recordingSource{mailbox: name}
	b, err := s.box(s.Context(), id, "")
	s.must(err)
	b.source = c
	s.Cleanup(s.Watch(id))
	synctest.Sleep(time.Second)
	c.written = nil
	return c, id
}

// TestWatcherIsToldOfWrites checks that after each write on any node, the mailbox's watcher gets the
// UIDs of the written messages. It need not check those of MOVE and EXPUNGE on its own connection, where
// the server reports each removal.
func TestWatcherIsToldOfWrites(t *testing.T) {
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
		synctest.Sleep(time.Second) // the watcher resyncs after the command has ended
		_, err := s.Copy(s.Context(), inbox, there, uidRange(3, 4))
		s.must(err)
		synctest.Sleep(time.Second)
		_, err = s.Move(s.Context(), inbox, there, uidRange(5, 5))
		s.must(err)
		synctest.Sleep(time.Second)
		_, err = s.Copy(s.Context(), there, there, uidRange(3, 4))
		s.must(err)
		synctest.Sleep(time.Second)
		_, err = s.Expunge(s.Context(), inbox, uidRange(5, 8))
		s.must(err)
		s.must(s.Rename(s.Context(), s.accountID, "INBOX", "Old"))
		synctest.Sleep(time.Second)
		hint := changeform.WriteHint(inbox, s.accountID, 0, nil)
		hint.Added = imap.UIDSet{{Start: 8, Stop: 8}, {Start: 12, Stop: 13}}
		s.tellSessions([]mailbox.Event{mailbox.ChangeEvent(hint)})
		synctest.Sleep(time.Second)
		same(t, "written in INBOX", slices.Compact(in.written), []string{"2:4", "", "all", "8,12:13"})
		same(t, "written in Other", other.written, []string{"30", "31:32", "33", "31:32"})
	})
}

// TestLostAnswer checks that a lost answer to a write yields the kind Unknown. The node must then
// resync for changes, since sessions must see the effects of the write. After a refusal it need not, except
// for MOVE, which may have been done in part.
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
		for answer, lost := range map[string]bool{"\x00": true, "$ NO never\n": false} {
			reply := func(said string) string {
				if strings.HasPrefix(said, command) {
					return answer
				}
				return ""
			}
			oddServer(t, "IDLE UIDPLUS MOVE", reply, func(o *ServerOptions) { o.CompareInterval = 0 }, func(s *testStore, _ *scriptedServer) {
				s.login()
				in, inbox := s.record("INBOX")
				other, there := s.record("Other")
				err := write(s, inbox, there)
				same(t, command+": unknown outcome", outcomeUnknown(err), lost)
				synctest.Sleep(time.Second)
				transfers := command == "UID MOVE" || command == "UID COPY"
				mayHaveEffect := lost || command == "UID MOVE"
				same(t, command+": resync of INBOX", len(in.written) > 0, mayHaveEffect)
				same(t, command+": resync of Other", len(other.written) > 0, mayHaveEffect && transfers)
			})
		}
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
