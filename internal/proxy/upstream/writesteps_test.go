package upstream

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// writable answers SELECT with the mod-sequence 10 and UIDNEXT 10.
var writable = strings.Replace(examined(10, 10), "READ-ONLY", "READ-WRITE", 1)

// TestNoopBeforeWrite: Dovecot skips messages and flags that it has not reported on the connection yet. So a
// NOOP must come first if the client may know more than the connection, and only then.
func TestNoopBeforeWrite(t *testing.T) {
	store := func(uid imap.UID, since *mailbox.ModSeq) func(*testStore, mailbox.ID) error {
		return func(s *testStore, inbox mailbox.ID) error {
			update := mailstore.FlagUpdate{Op: imap.StoreFlagsSet, UnchangedSince: since}
			_, err := s.UpdateFlags(s.Context(), inbox, uidRange(uid, uid), update)
			return err
		}
	}
	expunge := func(s *testStore, inbox mailbox.ID) error {
		_, err := s.Expunge(s.Context(), inbox, uidRange(1, 1))
		return err
	}
	for name, c := range map[string]struct {
		known  mailbox.ModSeq // by the node; 0: the server has no mod-sequences
		unread bool           // the server has sent something meanwhile
		write  func(*testStore, mailbox.ID) error
		noops  [2]int // before the write, and before its repetition
	}{
		"a reported message":                {write: store(9, nil)},
		"a later message":                   {write: store(10, nil), noops: [2]int{1, 1}},
		"unread responses":                  {unread: true, write: store(9, nil), noops: [2]int{1, 0}},
		"EXPUNGE without mod-sequences":     {write: expunge, noops: [2]int{1, 1}},
		"EXPUNGE on a current connection":   {known: 10, write: expunge},
		"the same with unread responses":    {known: 10, unread: true, write: expunge, noops: [2]int{1, 0}},
		"EXPUNGE on an outdated connection": {known: 11, write: expunge, noops: [2]int{1, 0}},
		"UNCHANGEDSINCE on such a one":      {known: 11, write: store(1, new(mailbox.ModSeq(11))), noops: [2]int{1, 0}},
	} {
		oddServer(t, "UIDPLUS CONDSTORE", replying(map[string]string{"SELECT": writable}), nil, func(s *testStore, st *scriptedServer) {
			st.checkable = true
			s.login()
			inbox := s.lookup("INBOX").ID
			s.flag(inbox, uidRange(1, 1), imap.StoreFlagsSet)
			if c.known != 0 {
				b := s.boxes[inbox][0]
				source := newNative(new(recordingHost), b)
				source.state = nativeState{modseq: c.known, uidNext: 10}
				b.source = source
				b.Line = 1
			}
			if c.unread {
				st.set(func() { st.speaker.Send("* OK still here\r\n") })
			}
			var noops [2]int
			for i := range noops {
				st.came()
				s.must(c.write(s, inbox))
				noops[i] = st.heard("NOOP")
			}
			same(t, name, noops, c.noops)
		})
	}
}

// TestHintAfterWrite: other nodes must check the messages that a write may have changed.
func TestHintAfterWrite(t *testing.T) {
	const lost = "\x00"
	uids := uidRange(2, 7)
	expunge := func(s *testStore, inbox mailbox.ID) { _, _ = s.Expunge(s.Context(), inbox, uids) }
	store := func(s *testStore, inbox mailbox.ID) {
		_, _ = s.UpdateFlags(s.Context(), inbox, uids, mailstore.FlagUpdate{Op: imap.StoreFlagsSet})
	}
	for name, c := range map[string]struct {
		line    uint64
		answers map[string]string
		write   func(*testStore, mailbox.ID)
		want    string
	}{
		"EXPUNGE":                     {0, nil, expunge, "[2,7]"},
		"a lost answer to EXPUNGE":    {0, map[string]string{"UID EXPUNGE": "* OK $" + lost}, expunge, "[2,7]"},
		"EXPUNGE with unknown others": {1, nil, expunge, "[]"},
		"a lost answer to STORE":      {0, map[string]string{"UID STORE": "* OK $" + lost}, store, "[2:7]"},
		"a refused STORE":             {0, map[string]string{"UID STORE": overQuota}, store, "none"},
	} {
		reply := func(command string) string {
			if command == "UID SEARCH DELETED" {
				return found(imap.UIDSetNum(2, 7, 9))
			}
			return replying(c.answers)(command)
		}
		oddServer(t, "UIDPLUS", reply, nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			inbox := s.lookup("INBOX").ID
			b := s.boxes[inbox][0]
			b.Line = c.line
			c.write(s, inbox)
			got := "none"
			if hint := b.lastHint.Load(); hint != nil {
				got = "[" + hint.Added.String() + "]"
			}
			same(t, name, got, c.want)
		})
	}
}

// TestMessagesThatAreGone: the client's tracker removes at once what the server has reported, and nothing else.
func TestMessagesThatAreGone(t *testing.T) {
	move := func(s *testStore, inbox mailbox.ID) (*mailbox.Change, error) {
		copied, err := s.Move(s.Context(), inbox, s.lookup("Other").ID, imap.UIDSetNum(1, 3))
		return copied.Expunge, err
	}
	expunge := func(s *testStore, inbox mailbox.ID) (*mailbox.Change, error) {
		s.boxes[inbox][0].Line = 1
		return s.Expunge(s.Context(), inbox, imap.UIDSetNum(1, 3))
	}
	vanished := func(uid, modseq int) string {
		return fmt.Sprintf("* VANISHED %d\n$ OK [HIGHESTMODSEQ %d] done\n", uid, modseq)
	}
	for name, c := range map[string]struct {
		caps    string
		answers answersByVerb
		write   func(*testStore, mailbox.ID) (*mailbox.Change, error)
		want    string
	}{
		"MOVE":               {"MOVE", answersByVerb{"MOVE": {vanished(1, 11)}}, move, "1 after 0"},
		"a false COPYUID":    {"MOVE", answersByVerb{"MOVE": {"$ OK [COPYUID 7 1,3 5:6] done\n"}}, move, "nothing"},
		"MOVE by COPY":       {"", answersByVerb{"SEARCH": {found(uidRange(1, 1))}, "EXPUNGE": {vanished(1, 11)}}, move, "1 after 0"},
		"the only change":    {"", answersByVerb{"EXPUNGE": {vanished(1, 11)}}, expunge, "1 after 10"},
		"a repeated EXPUNGE": {"", answersByVerb{"EXPUNGE": {vanished(1, 13), vanished(3, 14)}}, expunge, "1,3 after 0"},
	} {
		c.answers["SELECT"] = []string{writable}
		oddServer(t, "UIDPLUS "+c.caps, c.answers.next, nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			change, err := c.write(s, s.lookup("INBOX").ID)
			s.must(err)
			got := "nothing"
			if change != nil {
				got = fmt.Sprint(change.Expunged, " after ", change.Prev)
			}
			same(t, name, got, c.want)
		})
	}
}

// TestViewsAfterFailedTransfer: when the client gets the error, its node knows the state of both mailboxes.
func TestViewsAfterFailedTransfer(t *testing.T) {
	const tryCreate = "$ NO [TRYCREATE] no such mailbox\n"
	const first = "$ OK [COPYUID 7 4000000000 11] done\n"
	for name, c := range map[string]struct {
		answers      answersByVerb
		inbox, other bool // were checked
		deleted      bool // the destination counts as deleted
	}{
		"a refused MOVE":           {answers: answersByVerb{"MOVE": {overQuota}}, inbox: true, other: true},
		"a missing destination":    {answers: answersByVerb{"MOVE": {tryCreate}}, deleted: true},
		"a MOVE that breaks later": {answers: answersByVerb{"MOVE": {first, "* OK $\x00"}}, inbox: true, other: true},
		"copies that were undone":  {answers: answersByVerb{"COPY": {first, overQuota}}, other: true},
		"TRYCREATE after copies":   {answers: answersByVerb{"COPY": {first, tryCreate}}, other: true},
	} {
		oddServer(t, "IDLE UIDPLUS MOVE", c.answers.next, func(o *ServerOptions) { o.CompareInterval = 0 }, func(s *testStore, _ *scriptedServer) {
			s.login()
			source, inbox := s.record("INBOX")
			dest, other := s.record("Other")
			transfer := s.Copy
			if c.answers["MOVE"] != nil {
				transfer = s.Move
			}
			s.published()
			_, err := transfer(s.Context(), inbox, other, every(1500, 2))
			same(t, name+": failed", err != nil, true)
			same(t, name+": INBOX was checked", source.checks() > 0, c.inbox)
			same(t, name+": Other was checked", dest.checks() > 0, c.other)
			same(t, name+": deleted", slices.Contains(s.published(), "deleted Other"), c.deleted)
		})
	}
}

func TestEndsOfTransfer(t *testing.T) {
	oddServer(t, "UIDPLUS", nil, nil, func(s *testStore, st *scriptedServer) {
		s.login()
		ofAda := s.lookup("INBOX").ID
		_, err := s.Copy(s.Context(), mailbox.ID{1}, ofAda, uidRange(1, 1))
		s.kind(err, mailbox.NonExistent)

		bob, err := s.LogInAs(s.Context(), "bob", "secret")
		s.must(err)
		ofBob, err := s.Lookup(mailbox.WithCredential(s.Context(), bob.Credential), bob.Account, "INBOX")
		s.must(err)
		_, err = s.Copy(s.Context(), ofAda, ofBob.ID, uidRange(1, 1))
		s.kind(err, mailbox.NonExistent)
		tracked := s.Traits(bob.Account, bob.Credential).Backend.TrackedID(ofBob.ID)
		_, err = s.Copy(s.Context(), ofAda, tracked, uidRange(1, 1))
		s.kind(err, mailbox.Cannot)
	})
}

// TestNamesOfDestinations has a server with the delimiter ".", which spells INBOX in its own way.
func TestNamesOfDestinations(t *testing.T) {
	reply := replying(map[string]string{
		"LIST":             "* LIST () \".\" Inbox\n* LIST () \".\" Inbox.Sent\n",
		`LIST "" "Work/A"`: "$ OK done\n",
		"UID COPY":         "$ OK [COPYUID 7 1 11] done\n",
	})
	for name, want := range map[string]string{"Work/A": `"Work.A"`, "Work.A": `"Work.A"`, "INBOX/Sent": `"Inbox.Sent"`} {
		oddServer(t, "UIDPLUS", reply, nil, func(s *testStore, st *scriptedServer) {
			s.login()
			inbox := s.lookup("INBOX").ID
			client := s.traits().Backend
			dest, done, err := client.Destination(s.Context(), name)
			s.must(err)
			st.came()
			copied, err := s.Copy(s.Context(), inbox, dest.ID, uidRange(1, 1))
			s.must(err)
			commands := st.came()
			same(t, name+": the last command", commands[len(commands)-1], "UID COPY 1 "+want)
			same(t, name+": COPYUID", fmt.Sprint(copied.UIDValidity, copied.Dest), "7 11")

			done()
			_, err = s.Copy(s.Context(), inbox, dest.ID, uidRange(1, 1))
			s.kind(err, mailbox.NonExistent)
		})
	}
	oddServer(t, "", nil, nil, func(s *testStore, _ *scriptedServer) {
		_, _, err := remote{store: s.Store}.Destination(s.Context(), "Work")
		same(t, "an error without a session", err != nil, true)
	})
}

// TestOwnMailboxMayBeGone: Dovecot would run the command, and then hang up without an answer.
func TestOwnMailboxMayBeGone(t *testing.T) {
	for name, change := range map[string]func(*box){
		"deleted":  func(b *box) { b.endIsKnown.Store(true) },
		"replaced": func(b *box) { b.uidValidity++ },
	} {
		oddServer(t, "UNSELECT", nil, nil, func(s *testStore, st *scriptedServer) {
			s.login()
			work := s.lookup("Work").ID
			s.flag(work, uidRange(1, 1), imap.StoreFlagsSet)
			change(s.boxes[work][0])
			st.came()
			s.must(writer{s.Store, work}.Delete(s.Context(), s.accountID, "Old"))
			same(t, name+": UNSELECT", st.heard("UNSELECT"), 1)
		})
	}
}

// TestStoreWithRefusedKeyword: the system flags must not get lost with the keyword.
func TestStoreWithRefusedKeyword(t *testing.T) {
	answers := answersByVerb{"STORE": {"$ NO no keywords\n"}}
	oddServer(t, "", answers.next, nil, func(s *testStore, st *scriptedServer) {
		s.login()
		s.flag(s.lookup("INBOX").ID, uidRange(1, 1), imap.StoreFlagsAdd, imap.FlagSeen, "$Work")
		same(t, "the second STORE", st.heard(`UID STORE 1 +FLAGS (\Seen)`), 1)
	})
}

// TestHintAfterBrokenMoveByCopy: the originals may be marked or gone, whichever answer is lost.
func TestHintAfterBrokenMoveByCopy(t *testing.T) {
	for _, verb := range []string{"COPY", "STORE", "EXPUNGE"} {
		answers := answersByVerb{"SEARCH": {found(uidRange(1, 1))}, "COPY": {"$ OK [COPYUID 7 1 11] done\n"}}
		answers[verb] = []string{"\x00"}
		oddServer(t, "UIDPLUS", answers.next, nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			inbox := s.lookup("INBOX").ID
			_, err := s.Move(s.Context(), inbox, s.lookup("Other").ID, uidRange(1, 1))
			s.kind(err, mailbox.Unknown)
			same(t, "a hint after "+verb, s.boxes[inbox][0].lastHint.Load() != nil, true)
		})
	}
}

// TestNewNameWithoutStatus: an acknowledged command succeeds and has its events, whatever happens to the
// node's own STATUS after it.
func TestNewNameWithoutStatus(t *testing.T) {
	create := func(name string) func(*testStore) error {
		return func(s *testStore) error {
			_, err := s.Create(s.Context(), s.accountID, name, nil)
			return err
		}
	}
	rename := func(from string) func(*testStore) error {
		return func(s *testStore) error { return s.Rename(s.Context(), s.accountID, from, "New") }
	}
	for name, c := range map[string]struct {
		write func(*testStore) error
		want  string
	}{
		"CREATE":              {create("New"), "[created New]"},
		"CREATE for children": {create("New/"), "[]"},
		"RENAME":              {rename("Old"), "[deleted Old deleted Old/Child created New created New/Child]"},
		"RENAME of INBOX":     {rename("INBOX"), "[created New]"},
	} {
		for _, failure := range []string{"$ NO [INUSE] locked\n", "\x00"} {
			reply := func(command string) string {
				if strings.HasPrefix(command, `STATUS "New`) {
					return failure
				}
				if verbOf(command) == "LIST" {
					return "* LIST () \"/\" INBOX/Child\n$ OK done\n"
				}
				return ""
			}
			oddServer(t, "", reply, nil, func(s *testStore, _ *scriptedServer) {
				s.login()
				s.lookup("Old/Child")
				s.published()
				s.must(c.write(s))
				same(t, fmt.Sprintf("%s, then %q", name, failure), fmt.Sprint(s.published()), c.want)
			})
		}
	}
}
