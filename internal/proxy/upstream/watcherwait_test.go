package upstream

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// ables returns the values passed to able.
func (n *recordingHost) ables() []bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.abilities)
}

// TestTooManyWatchers checks a mailbox without a connection to watch it. The watcher must resync on
// request and when STATUS shows a change, but not otherwise. It must use IDLE as soon as a
// connection is free.
func TestTooManyWatchers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		log := &logLines{times: map[string]int{}}
		messages := 1
		s := newScriptedServer(t, func(s *scriptedServer) {
			s.o.MaxWatchers, s.o.Log = 1, zerolog.New(log).Level(zerolog.InfoLevel)
			s.o.MaxIdle = time.Hour // or polls would borrow the connection in IDLE, at random times
			s.reply = func(command string) string {
				if strings.HasPrefix(command, "STATUS") {
					return fmt.Sprintf("* STATUS Other (MESSAGES %d)\n$ OK\n", messages)
				}
				return ""
			}
		})
		first, _ := s.watch(&countingSyncer{server: 100})
		synctest.Sleep(time.Second)
		f := selects(&countingSyncer{server: 100}, "Other")
		w, n := s.watchNamed("Other", f)
		synctest.Sleep(s.o.BackoffMax)
		same(t, "at first", n.take(), []string{"hint 100"})

		f.change()
		_, at, err := w.requestResync(t.Context(), nil)
		same(t, "resync", []any{at.modseq, err}, []any{101, nil})
		same(t, "published", n.take(), []string{"100-101"})
		resyncs := f.count(&f.begins)
		synctest.Sleep(3 * s.o.PollMax)
		same(t, "resyncs without a change", f.count(&f.begins), resyncs)
		f.change()
		s.set(func() { messages++ })
		synctest.Sleep(s.o.PollMax)
		same(t, "published in time", n.take(), []string{"101-102"})
		synctest.Sleep(s.o.CompareInterval)
		same(t, "reported as failing", n.ables(), []bool(nil))
		same(t, "lines", log.count("too few connections to the backend are allowed: some mailboxes are only polled"), 1)
		open, idle := s.count()
		same(t, "connections in IDLE", idle, 1)
		same(t, "open connections", open, 2)

		first.stop()
		synctest.Sleep(s.o.BackoffMax)
		_, idle = s.count()
		same(t, "in IDLE", idle, 1)
		s.heard("")
		synctest.Sleep(2 * s.o.PollMax)
		same(t, "polls", s.heard("STATUS Other (MESSAGES UIDNEXT UIDVALIDITY UNSEEN)"), 0)
	})
}

// TestMailboxWithoutWatcherConnection checks a mailbox beyond MaxWatchers. Clients must see changes
// made through this node immediately, and changes made by others when they select the mailbox
// again.
func TestMailboxWithoutWatcherConnection(t *testing.T) {
	messages, flags := 1, ""
	reply := func(command string) string {
		switch {
		case strings.HasPrefix(command, "EXAMINE"), strings.HasPrefix(command, "SELECT"):
			return fmt.Sprintf("* %d EXISTS\n* OK [UIDVALIDITY 7] x\n* OK [UIDNEXT %d] x\n$ OK done\n", messages, messages+1)
		case strings.HasPrefix(command, "UID FETCH"):
			text := ""
			for n := range messages {
				text += fmt.Sprintf("* %d FETCH (UID %d FLAGS (%s))\n", n+1, n+1, flags)
			}
			return text + "$ OK done\n"
		case command == "NOOP":
			return fmt.Sprintf("* %d EXISTS\n$ OK done\n", messages)
		case strings.HasPrefix(command, "UID STORE"):
			flags = `\Seen`
		}
		return ""
	}
	oddServer(t, "IDLE", reply, func(o *ServerOptions) { o.MaxWatchers = 1 }, func(s *testStore, st *scriptedServer) {
		s.login()
		inbox, other := s.lookup("INBOX").ID, s.lookup("Other").ID
		defer s.Watch(inbox)()
		synctest.Sleep(time.Second)
		defer s.Watch(other)()
		sees := func(unseen uint32, of uint32) {
			t.Helper()
			is, err := s.Snapshot(s.Context(), other)
			s.must(err)
			same(t, "counts", []uint32{is.Counts.Unseen, is.Counts.Messages}, []uint32{unseen, of})
		}
		sees(1, 1)
		synctest.Sleep(time.Second) // or the resync after the first poll may find the new flag before the client's does
		done := s.flag(other, uidRange(1, 1), imap.StoreFlagsAdd, imap.FlagSeen)
		sees(0, 1)
		if c := done.Change; c == nil || len(c.Flags) != 1 {
			t.Errorf("change %+v, want one change of flags", c)
		}
		messages, flags = 2, ""
		s.lookup("Other")
		sees(2, 2)
		same(t, "followed, crowded", []int{s.Stats()[0].Followed, s.Stats()[0].Crowded}, []int{2, 1})
	})
}
