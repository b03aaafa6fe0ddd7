package upstream

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// answersByVerb has the answers to the first commands with each verb. Later ones get the usual answers.
type answersByVerb map[string][]string

// next uses up the answer to a command.
func (a answersByVerb) next(command string) string {
	verb := verbOf(command)
	left := a[verb]
	if len(left) == 0 {
		return ""
	}
	a[verb] = left[1:]
	return left[0]
}

// A writeScript is one write to INBOX at a server with given answers.
type writeScript struct {
	answers answersByVerb
	// write returns a description of its result.
	write func(s *testStore, inbox, other mailbox.ID) (string, error)

	verbs  string // of the commands after the first SELECT
	result string
	kind   mailbox.Kind // 0: no error
}

const overQuota = "$ NO [OVERQUOTA] full\n"

// found returns the answer to a SEARCH.
func found(uids imap.UIDSet) string {
	return "* SEARCH " + strings.ReplaceAll(uids.String(), ",", " ") + "\n$ OK done\n"
}

// tooManyFound exceeds the memory that playScripts allows.
var tooManyFound = found(every(20_000, 2))

func playScripts(t *testing.T, scripts map[string]writeScript) {
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			limitMemory := func(o *ServerOptions) { o.Dialer.Limits.Memory = 100_000 }
			oddServer(t, "UIDPLUS", script.answers.next, limitMemory, func(s *testStore, st *scriptedServer) {
				s.login()
				inbox, other := s.lookup("INBOX").ID, s.lookup("Other").ID
				st.came()
				result, err := script.write(s, inbox, other)
				synctest.Sleep(time.Second)
				var verbs []string
				for _, command := range st.came() {
					if verb := verbOf(command); verb != "EXAMINE" { // an unused connection becomes read-only
						verbs = append(verbs, verb)
					}
				}
				same(t, "commands", strings.TrimPrefix(strings.Join(verbs, " "), "SELECT "), script.verbs)
				same(t, "result", result, script.result)
				if (err != nil) != (script.kind != 0) || mailbox.KindOf(err) != script.kind {
					t.Errorf("got %v, want the kind %q", err, script.kind)
				}
			})
		})
	}
}

func verbOf(command string) string {
	verb, _, _ := strings.Cut(strings.TrimPrefix(command, "UID "), " ")
	return verb
}

// describeCopied returns the numbers of known originals and copies.
func describeCopied(c mailstore.Copied, err error) (string, error) {
	return fmt.Sprint(len(c.Source), " to ", len(c.Dest)), err
}

// TestMoveByCopyLosesNothing moves the messages 1 and 3 at a server without MOVE.
func TestMoveByCopyLosesNothing(t *testing.T) {
	moveOf := func(uids imap.UIDSet) func(*testStore, mailbox.ID, mailbox.ID) (string, error) {
		return func(s *testStore, inbox, other mailbox.ID) (string, error) {
			return describeCopied(s.Move(s.Context(), inbox, other, uids))
		}
	}
	move := moveOf(imap.UIDSetNum(1, 3))
	both, first, last := found(imap.UIDSetNum(1, 3)), found(imap.UIDSetNum(1)), found(imap.UIDSetNum(3))
	const (
		copiedBoth  = "$ OK [COPYUID 7 1,3 11:12] done\n"
		copiedFirst = "$ OK [COPYUID 7 1 11] done\n"
		oldUIDs     = "$ OK [COPYUID 7 1,3 5:6] done\n"
		search      = "SEARCH SEARCH"
		copied      = search + " COPY"
		unmarked    = copied + " STORE STORE " + search
		nothing     = "0 to 0"
	)
	many := every(1500, 2) // for three commands
	playScripts(t, map[string]writeScript{
		"no UIDs":     {write: moveOf(nil), result: nothing},
		"no messages": {write: move, verbs: search, result: nothing},
		"a refused search": {
			answers: answersByVerb{"SEARCH": {overQuota}},
			write:   move, verbs: search, result: nothing, kind: mailbox.OverQuota,
		},
		"too many messages": {
			answers: answersByVerb{"SEARCH": {tooManyFound}},
			write:   move, verbs: search, result: nothing, kind: mailbox.Limit,
		},
		"too many marked messages": {
			answers: answersByVerb{"SEARCH": {both, tooManyFound}},
			write:   move, verbs: search, result: nothing, kind: mailbox.Limit,
		},
		"all are copied": {
			answers: answersByVerb{"SEARCH": {both}, "COPY": {copiedBoth}, "EXPUNGE": {"* 3 EXPUNGE\n* 1 EXPUNGE\n$ OK done\n"}},
			write:   move, verbs: copied + " STORE EXPUNGE", result: "2 to 1",
		},
		"no COPYUID": {
			answers: answersByVerb{"SEARCH": {both}},
			write:   move, verbs: copied + " STORE EXPUNGE " + search, result: nothing,
		},
		"one was expunged meanwhile": {
			answers: answersByVerb{"SEARCH": {both}, "COPY": {copiedFirst}},
			write:   move, verbs: copied + " " + search + " STORE EXPUNGE " + search, result: "1 to 1",
		},
		"one original stays": {
			answers: answersByVerb{"SEARCH": {both, "", last, last, last, last, last, last}, "COPY": {copiedBoth}},
			write:   move, verbs: copied + " STORE" + strings.Repeat(" EXPUNGE "+search, 3) + " STORE " + search,
			result: "2 to 1", kind: mailbox.Unknown,
		},
		"one is left out": {
			answers: answersByVerb{"SEARCH": {both, "", last}, "COPY": {copiedFirst}},
			write:   move, verbs: copied + " " + search + " SELECT STORE EXPUNGE " + search, result: nothing, kind: mailbox.Unavailable,
		},
		"one may be left out": {
			answers: answersByVerb{"SEARCH": {both, "", overQuota}, "COPY": {copiedFirst}},
			write:   move, verbs: copied + " " + search + " SELECT STORE EXPUNGE " + search, result: nothing, kind: mailbox.OverQuota,
		},
		"the originals may stay": {
			answers: answersByVerb{"SEARCH": {both, "", overQuota}, "COPY": {copiedBoth}},
			write:   move, verbs: copied + " STORE EXPUNGE " + search, result: "2 to 1", kind: mailbox.Unknown,
		},
		"a false COPYUID is not undone": {
			answers: answersByVerb{"SEARCH": {both, "", both}, "COPY": {oldUIDs}, "STORE": {overQuota}},
			write:   move, verbs: unmarked, result: "2 to 0", kind: mailbox.Unknown,
		},
		"an original stays marked": {
			answers: answersByVerb{"SEARCH": {both, "", both, first}, "COPY": {copiedBoth}, "STORE": {overQuota}},
			write:   move, verbs: unmarked, result: "2 to 1", kind: mailbox.Unknown,
		},
		"the destination was replaced": {
			answers: answersByVerb{
				"SEARCH": {both, "", both},
				"COPY":   {copiedBoth},
				"STORE":  {overQuota},
				"SELECT": {"", "* OK [UIDVALIDITY 8] new\n$ OK done\n"},
			},
			write: move, verbs: unmarked + " SELECT", result: "2 to 1", kind: mailbox.Unknown,
		},
		"some originals are gone": {
			answers: answersByVerb{"SEARCH": {found(many)}, "EXPUNGE": {"", overQuota}},
			write:   moveOf(many), result: nothing, kind: mailbox.Unknown,
			verbs: strings.Repeat(search+" ", 3) + "COPY COPY COPY STORE STORE STORE EXPUNGE EXPUNGE",
		},
	})
}

// TestCopyUndoesOnlyKnownCopies copies with three commands.
func TestCopyUndoesOnlyKnownCopies(t *testing.T) {
	uids := every(1500, 2)
	write := func(s *testStore, inbox, other mailbox.ID) (string, error) {
		return describeCopied(s.Copy(s.Context(), inbox, other, uids))
	}
	copied := func(index int, to imap.UID) string {
		return fmt.Sprintf("$ OK [COPYUID 7 %d %d] done\n", uids[index].Start, to)
	}
	const threeCopies, inSecond = "COPY COPY COPY", 750
	playScripts(t, map[string]writeScript{
		"a refusal": {
			answers: answersByVerb{"COPY": {overQuota}},
			write:   write, verbs: "COPY", result: "0 to 0", kind: mailbox.OverQuota,
		},
		"a refusal after some copies": {
			answers: answersByVerb{"COPY": {"* OK [COPYUID 7 4000000000 11] some\n" + overQuota}},
			write:   write, verbs: "COPY SELECT STORE EXPUNGE SEARCH SEARCH", result: "0 to 0", kind: mailbox.OverQuota,
		},
		"the server ignores the EXPUNGE of the copies": {
			answers: answersByVerb{
				"COPY":   {copied(0, 11), overQuota},
				"SEARCH": slices.Repeat([]string{found(imap.UIDSetNum(11))}, 6),
			},
			write: write, verbs: "COPY COPY SELECT STORE" + strings.Repeat(" EXPUNGE SEARCH SEARCH", 3),
			result: "1 to 1", kind: mailbox.Unknown,
		},
		"a missing COPYUID": {
			answers: answersByVerb{"COPY": {"", copied(inSecond, 11), overQuota}},
			write:   write, verbs: threeCopies, result: "1 to 1", kind: mailbox.Unknown,
		},
		"a false COPYUID": {
			answers: answersByVerb{"COPY": {copied(0, 5), copied(inSecond, 11)}},
			write:   write, verbs: threeCopies, result: "1500 to 0",
		},
		"an unknown destination": {
			write: func(s *testStore, inbox, _ mailbox.ID) (string, error) {
				return describeCopied(s.Copy(s.Context(), inbox, mailbox.ID{1}, uids))
			},
			result: "0 to 0", kind: mailbox.NonExistent,
		},
	})
}

func TestExpungeScripts(t *testing.T) {
	describe := func(c *mailbox.Change, err error) (string, error) {
		if c == nil {
			return "", err
		}
		return fmt.Sprintf("gone %v, ask %v", c.Expunged, c.Truncated), err
	}
	// With a Line other than 0, the server numbers the changes.
	expunge := func(line uint64, uids imap.UIDSet) func(*testStore, mailbox.ID, mailbox.ID) (string, error) {
		return func(s *testStore, inbox, _ mailbox.ID) (string, error) {
			s.boxes[inbox][0].Line = line
			return describe(s.Expunge(s.Context(), inbox, uids))
		}
	}
	closeBox := func(noWebhooks bool) func(*testStore, mailbox.ID, mailbox.ID) (string, error) {
		return func(s *testStore, inbox, _ mailbox.ID) (string, error) {
			s.o.NoWebhooks = noWebhooks
			return describe(remote{store: s.Store, id: s.accountID}.ExpungeOnClose(s.Context(), inbox))
		}
	}
	one := uidRange(1, 1)
	selected := []string{strings.Replace(examined(10, 10), "READ-ONLY", "READ-WRITE", 1)}
	vanished := func(modseq int) string { return fmt.Sprintf("* VANISHED 1\n$ OK [HIGHESTMODSEQ %d] done\n", modseq) }
	playScripts(t, map[string]writeScript{
		"no UIDs": {write: expunge(0, nil)},
		"too many marked messages": {
			answers: answersByVerb{"SEARCH": {tooManyFound}},
			write:   expunge(0, one), verbs: "SEARCH", kind: mailbox.Limit,
		},
		"a watcher numbers the changes": {
			answers: answersByVerb{"SELECT": selected, "EXPUNGE": {vanished(13)}},
			write:   expunge(0, one), verbs: "SEARCH EXPUNGE", result: "gone 1, ask false",
		},
		"the only change": {
			answers: answersByVerb{"SELECT": selected, "EXPUNGE": {vanished(11)}},
			write:   expunge(1, one), verbs: "EXPUNGE", result: "gone 1, ask false",
		},
		"other changes before it": {
			answers: answersByVerb{"SELECT": selected, "EXPUNGE": {vanished(13)}},
			write:   expunge(1, one), verbs: "EXPUNGE EXPUNGE", result: "gone 1, ask true",
		},
		"an unknown mod-sequence": {
			answers: answersByVerb{"EXPUNGE": {vanished(13)}},
			write:   expunge(1, one), verbs: "EXPUNGE", result: "gone 1, ask true",
		},
		"a refusal after a part": {
			answers: answersByVerb{"SELECT": selected, "EXPUNGE": {vanished(13), overQuota}},
			write:   expunge(1, every(1500, 2)), verbs: "EXPUNGE EXPUNGE", result: "gone 1, ask false", kind: mailbox.Unknown,
		},
		"CLOSE":               {write: closeBox(true), verbs: "CLOSE"},
		"CLOSE with webhooks": {write: closeBox(false), verbs: "SEARCH EXPUNGE"},
	})
}

func TestStoreScripts(t *testing.T) {
	store := func(uids imap.UIDSet, u mailstore.FlagUpdate) func(*testStore, mailbox.ID, mailbox.ID) (string, error) {
		return func(s *testStore, inbox, _ mailbox.ID) (string, error) {
			out, err := s.UpdateFlags(s.Context(), inbox, uids, u)
			return out.Modified.String(), err
		}
	}
	one := uidRange(1, 1)
	keyword := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("$Work")}
	playScripts(t, map[string]writeScript{
		"no UIDs": {write: store(nil, keyword)},
		"UNCHANGEDSINCE without mod-sequences": {
			write: store(one, mailstore.FlagUpdate{UnchangedSince: new(mailbox.ModSeq(5))}),
			kind:  mailbox.Cannot,
		},
		"only a keyword, which is refused": {
			answers: answersByVerb{"STORE": {"$ NO never\n"}},
			write:   store(one, keyword), verbs: "STORE", kind: mailbox.Cannot,
		},
		"one modified message": {
			answers: answersByVerb{"STORE": {"$ NO [MODIFIED 1] changed\n"}},
			write:   store(one, keyword), verbs: "STORE", result: "1",
		},
	})
}

// TestExpungeOfNothingResyncs: the result must cover the changes that others have made before.
func TestExpungeOfNothingResyncs(t *testing.T) {
	oddServer(t, "IDLE", nil, func(o *ServerOptions) { o.CompareInterval = 0 }, func(s *testStore, _ *scriptedServer) {
		s.login()
		source, inbox := s.record("INBOX")
		_, err := s.Expunge(s.Context(), inbox, uidRange(1, 1))
		s.must(err)
		same(t, "resynced", len(source.written) > 0, true)
	})
}

// TestStoreAtDistantServer: only after a success does the writer's tracker ask the server itself.
func TestStoreAtDistantServer(t *testing.T) {
	for _, refusedAt := range []int{0, 2} {
		stores := 0
		reply := func(command string) string {
			synctest.Sleep(2 * near)
			if verbOf(command) != "STORE" {
				return ""
			}
			stores++
			if stores == refusedAt {
				return overQuota
			}
			return "* 1 FETCH (FLAGS ())\n$ OK done\n"
		}
		oddServer(t, "", reply, nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			inbox := s.lookup("INBOX").ID
			s.boxes[inbox][0].Line = 1
			out, err := s.UpdateFlags(s.Context(), inbox, every(1500, 2), mailstore.FlagUpdate{Op: imap.StoreFlagsSet})
			same(t, "success", err == nil, refusedAt == 0)
			same(t, "the tracker must ask", out.Change != nil && out.Change.Truncated, refusedAt == 0)
		})
	}
}
