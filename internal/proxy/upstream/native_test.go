package upstream

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// numbered returns a nativeSource for INBOX on the scriptedServer, and the host that records the
// events of the nativeSource.
func (s *scriptedServer) numbered() (*nativeSource, *recordingHost) {
	h := &recordingHost{}
	b := &box{ID: mailbox.ID{1}, Account: mailbox.AccountID{2}, session: s.adaSession(), name: "INBOX", uidValidity: 7}
	n := newNative(h, b)
	b.source = n
	return n, h
}

// examined returns an answer to EXAMINE.
func examined(modseq, next int) string {
	return fmt.Sprintf("* FLAGS (\\Seen Work $Junk)\n* 3 EXISTS\n* OK [UIDVALIDITY 7] x\n* OK [UIDNEXT %d] x\n* OK [HIGHESTMODSEQ %d] x\n$ OK [READ-ONLY] done\n", next, modseq)
}

// answering returns a scriptedServer. The keys of answers are the beginnings of commands. A command
// gets the answer whose key is the longest one that matches.
func answering(t *testing.T, answers map[string]string) *scriptedServer {
	return newScriptedServer(t, func(s *scriptedServer) {
		s.caps = "ESEARCH QRESYNC"
		s.reply = func(command string) string {
			best := ""
			for prefix := range answers {
				if strings.HasPrefix(command, prefix) && len(prefix) > len(best) {
					best = prefix
				}
			}
			return answers[best]
		}
	})
}

// TestNativeSnapshot checks a snapshot of a mailbox that changes after EXAMINE. The snapshot must
// not contain messages that arrived after EXAMINE. Messages that vanished after EXAMINE need not be
// in it.
func TestNativeSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := answering(t, map[string]string{
			"EXAMINE":                     "* OK [UNSEEN 5] x\n" + strings.Replace(examined(50, 10), "3 EXISTS", "6 EXISTS", 1),
			"UID SEARCH RETURN (ALL) ALL": "* ESEARCH UID ALL 1:3,8:12\n$ OK\n",
			"STATUS \"INBOX\"":            "* STATUS INBOX (MESSAGES 8 UIDNEXT 13)\n$ OK\n",
		})
		n, _ := s.numbered()
		got, err := n.snapshot(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		same(t, "UIDs", got.UIDs.String(), "1:3,8:9")
		same(t, "mod-sequence", got.ModSeq, 50)
		same(t, "UIDVALIDITY", got.UIDValidity, 7)
		same(t, "counts", got.Counts, mailbox.Counts{Messages: 6, UIDNext: 10})
		same(t, "first unseen", got.FirstUnseen, 9)
		same(t, "keywords", got.Keywords, "[Work $Junk]")
		same(t, "floor", got.Floor, 1)
		same(t, "line", got.Line, n.box.Line)
	})
}

func TestNth(t *testing.T) {
	uids := imap.UIDSet{{Start: 2, Stop: 3}, {Start: 7, Stop: 7}, {Start: 9, Stop: 10}}
	for number, want := range []imap.UID{0, 2, 3, 7, 9, 10, 0} {
		same(t, fmt.Sprint("message ", number), nth(uids, uint32(number)), want)
	}
}

// TestNativeSnapshotOfBillions checks that a server cannot make a snapshot have more messages than
// it counts, or than a mailbox may have.
func TestNativeSnapshotOfBillions(t *testing.T) {
	for exists, want := range map[string]mailbox.Kind{"3": mailbox.Unavailable, "4294967294": mailbox.Limit} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			s := answering(t, map[string]string{
				"EXAMINE":                     strings.Replace(examined(50, 4294967295), "3 EXISTS", exists+" EXISTS", 1),
				"UID SEARCH RETURN (ALL) ALL": "* ESEARCH UID ALL 1:4294967294\n$ OK\n",
			})
			n, _ := s.numbered()
			if got, err := n.snapshot(t.Context(), nil); mailbox.KindOf(err) != want {
				t.Errorf("%s messages: %+v, %v", exists, got, err)
			}
		})
	}
}

// TestNativeKeywords checks that keywords of few messages cannot exceed the memory limit for
// results.
func TestNativeKeywords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		rows := ""
		for i := range 100 {
			rows += fmt.Sprintf("* %d FETCH (UID %d MODSEQ (60) FLAGS (%s%d))\n", i+1, i+1, strings.Repeat("x", 900), i)
		}
		answers := map[string]string{"EXAMINE": examined(50, 101), "UID FETCH": rows + "$ OK\n",
			"STATUS": "* STATUS INBOX (MESSAGES 100 UIDNEXT 101 UNSEEN 2 HIGHESTMODSEQ 60)\n$ OK\n"}
		s := answering(t, answers)
		s.o.Dialer.Limits.Memory = 9000
		n, _ := s.numbered()
		var p mailstore.Page
		if err := n.page(t.Context(), uidRange(1, 100), 100, &p); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("page of %d rows, %v", len(p.Rows), err)
		}
		l, err := s.adaSession().Get(t.Context(), n.box.want(true).need())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Release()
		f := n.newSyncer()
		if _, err := f.begin(t.Context(), l.Conn); err != nil {
			t.Fatal(err)
		}
		s.set(func() { answers["NOOP"] = "* OK [HIGHESTMODSEQ 60] x\n$ OK\n" })
		if err := l.Do(t.Context(), &imapclient.Noop{}); err != nil {
			t.Fatal(err)
		}
		if c, err := f.refresh(t.Context(), l.Conn, reportedChanges, uidRange(1, 1)); err != nil || !c.Truncated {
			t.Errorf("change %.100s, %v", fmt.Sprint(c), err)
		}
	})
}

// TestContinueOnConnection: a connection has had responses that the watcher has missed.
func TestContinueOnConnection(t *testing.T) {
	for reported, want := range map[int]struct{ possible, behind bool }{49: {false, false}, 50: {true, false}, 51: {true, true}} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			s := answering(t, map[string]string{"EXAMINE": examined(reported, 10)})
			n, _ := s.numbered()
			f := &nativeSyncer{n: n}
			f.startAt(Known{UIDValidity: 7, ModSeq: 50, UIDNext: 10})
			err := n.box.session.Run(t.Context(), n.box.want(true).need(), func(c *imapclient.Conn) error {
				err := c.Do(t.Context(), &imapclient.Select{Mailbox: "INBOX", ReadOnly: true})
				possible, behind := f.continueOn(c)
				if possible != want.possible || behind != want.behind {
					t.Errorf("at %d: got %t and %t, want %+v", reported, possible, behind, want)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestOlderState: one of several machines of a server may answer with an older state for a moment. If the
// state stays old, the server has lost changes, and the node's data of the mailbox are dropped.
func TestOlderState(t *testing.T) {
	readers := map[string]func(ctx context.Context, n *nativeSource) (mailbox.ModSeq, error){
		"snapshot": func(ctx context.Context, n *nativeSource) (mailbox.ModSeq, error) {
			s, err := n.snapshot(ctx, nil)
			if err != nil {
				return 0, err
			}
			return s.ModSeq, nil
		},
		"changes": func(ctx context.Context, n *nativeSource) (mailbox.ModSeq, error) {
			c, _, err := n.changesSince(ctx, 98, new(clientSelect))
			if err != nil {
				return 0, err
			}
			return c.ModSeq, nil
		},
		"watcher": func(ctx context.Context, n *nativeSource) (mailbox.ModSeq, error) {
			f := n.newSyncer()
			err := n.box.session.Run(ctx, n.box.want(true).need(), func(c *imapclient.Conn) error {
				_, err := f.begin(ctx, c)
				return err
			})
			return f.at().modseq, n.box.fault(n.host, "watch", err)
		},
	}
	for name, read := range readers {
		for _, oldAnswers := range []int{0, 1, behindTries - 1, behindTries} {
			t.Run(fmt.Sprint(name, " after ", oldAnswers), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					testwait.LimitBubble(t)
					left := oldAnswers
					s := newScriptedServer(t, func(s *scriptedServer) {
						s.caps = "ESEARCH QRESYNC"
						s.reply = func(command string) string {
							switch {
							case strings.HasPrefix(command, "UID SEARCH"):
								return "* ESEARCH UID ALL 1:3\n$ OK\n"
							case !strings.HasPrefix(command, "EXAMINE"):
								return ""
							case left == 0:
								return examined(100, 10)
							}
							left--
							return examined(99, 10)
						}
					})
					n, h := s.numbered()
					n.state.modseq = 100
					began := time.Now()
					modseq, err := read(t.Context(), n)
					same(t, "waited", time.Since(began), time.Duration(min(oldAnswers, behindTries-1))*behindPause)
					if oldAnswers < behindTries {
						same(t, "result", []any{modseq, err, h.ended}, []any{100, nil, "[]"})
						return
					}
					same(t, "kind of error", mailbox.KindOf(err), mailbox.NonExistent)
					same(t, "events", h.ended, []mailbox.EventKind{mailbox.EventUIDValidityChanged})
				})
			})
		}
	}
}

// TestChangesSinceHigherModSeq: a tracker that remembers more than the server has needs a snapshot.
func TestChangesSinceHigherModSeq(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		n, h := answering(t, map[string]string{"EXAMINE": examined(99, 10)}).numbered()
		change, ok, err := n.changesSince(t.Context(), 101, nil)
		same(t, "result", []any{change, ok, err, h.ended}, []any{nil, false, nil, "[]"})
	})
}

// TestExpungeDuringSnapshot: the snapshot must not lack a message that exists at its mod-sequence.
func TestExpungeDuringSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		answer := examined(100, 10)
		s := newScriptedServer(t, func(s *scriptedServer) {
			s.caps = "ESEARCH QRESYNC"
			s.reply = func(command string) string {
				if strings.HasPrefix(command, "EXAMINE") {
					return answer
				}
				if !strings.HasPrefix(command, "UID SEARCH") {
					return ""
				}
				answer = strings.Replace(examined(102, 10), "3 EXISTS", "2 EXISTS", 1)
				return "* ESEARCH UID ALL 1,3\n$ OK\n"
			}
		})
		n, _ := s.numbered()
		snapshot, err := n.snapshot(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		same(t, "UIDs", snapshot.UIDs, "1,3")
		same(t, "mod-sequence", snapshot.ModSeq, 102)
	})
}

// TestNativeGone checks that every operation reports a deleted or replaced mailbox to the host.
func TestNativeGone(t *testing.T) {
	for answer, want := range map[string]mailbox.EventKind{
		"$ NO [NONEXISTENT] no\n": mailbox.EventDeleted, "* OK [UIDVALIDITY 8] x\n* OK [HIGHESTMODSEQ 9] x\n$ OK\n": mailbox.EventUIDValidityChanged,
		"* OK [UIDVALIDITY 7] x\n* OK [NOMODSEQ] x\n$ OK\n": mailbox.EventUIDValidityChanged, "$ NO [UNAVAILABLE] no\n": 0} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			s := answering(t, map[string]string{"EXAMINE": answer})
			for i, ask := range []func(n *nativeSource) error{
				func(n *nativeSource) error { _, err := n.snapshot(t.Context(), nil); return err },
				func(n *nativeSource) error { _, _, err := n.changesSince(t.Context(), 5, nil); return err },
				func(n *nativeSource) error {
					return n.page(t.Context(), imap.UIDSet{{Start: 1, Stop: 5}}, 5, &mailstore.Page{})
				},
			} {
				n, h := s.numbered()
				n.state.modseq = 5 // the mailbox has had mod-sequences
				kind, ended := mailbox.NonExistent, []mailbox.EventKind{want}
				if want == 0 {
					kind, ended = mailbox.Unavailable, nil
				}
				if err := ask(n); mailbox.KindOf(err) != kind {
					t.Errorf("%q, request %d: %v", answer, i, err)
				}
				same(t, answer, h.ended, ended)
			}
		})
	}
}

// TestNativePage reads pages of flags. The server's FETCH responses come in any order, some of them
// twice, and some for messages that were not requested. If a message changes after EXAMINE, the
// page must still have the mod-sequence that EXAMINE reported. If the set has more UIDs than
// maxSpan, a SEARCH must find the existing ones first.
func TestNativePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		row := func(uid, modseq int, flags string) string {
			return fmt.Sprintf("* %d FETCH (UID %d MODSEQ (%d) FLAGS (%s))\n", uid, uid, modseq, flags)
		}
		answers := map[string]string{
			"EXAMINE":         examined(50, 10),
			"UID FETCH 1:5,8": row(8, 9, "a") + row(3, 7, "b") + row(7, 7, "c") + row(2, 6, "d") + row(3, 8, "e") + "* 1 FETCH (UID 1 MODSEQ (3))\n$ OK\n",
		}
		s := answering(t, answers)
		n, _ := s.numbered()
		read := func(limit int, set ...imap.UIDRange) string {
			t.Helper()
			var p mailstore.Page
			s.heard("")
			if err := n.page(t.Context(), set, limit, &p); err != nil {
				t.Error(err)
			}
			text := fmt.Sprintf("at %d", p.ModSeq)
			for _, r := range p.Rows {
				text += fmt.Sprintf(" %d:%d:%s", r.UID, r.ModSeq, r.Flags.Keywords)
			}
			if p.More {
				text += " and more"
			}
			if p.Newer {
				text += ", some newer"
			}
			return text
		}
		some := []imap.UIDRange{{Start: 1, Stop: 5}, {Start: 8, Stop: 8}}
		same(t, "page", read(10, some...), "at 50 2:6:d 3:8:e 8:9:a")
		same(t, "two of three", read(2, some...), "at 50 2:6:d 3:8:e and more")
		same(t, "three of three", read(3, some...), "at 50 2:6:d 3:8:e 8:9:a")

		s.set(func() { answers["UID FETCH 4"] = row(4, 51, "x") + "$ OK\n" })
		same(t, "changing all the time", read(10, imap.UIDRange{Start: 4, Stop: 4}), "at 50 4:50:x, some newer")

		s.set(func() {
			answers["UID SEARCH RETURN (ALL) UID 1:4294967295"] = "* ESEARCH UID ALL 2,6:9\n$ OK\n"
			answers["UID FETCH 2:7 "] = row(2, 1, "a") + row(6, 1, "b") + "$ OK\n" // 7 is gone
		})
		same(t, "all UIDs", read(3, imap.UIDRange{Start: 1, Stop: 1<<32 - 1}), "at 50 2:1:a 6:1:b and more")
		s.set(func() { answers["UID SEARCH RETURN (ALL) UID 1:4294967295"] = "* ESEARCH UID\n$ OK\n" })
		same(t, "none", read(3, imap.UIDRange{Start: 1, Stop: 1<<32 - 1}), "at 50")
		same(t, "nothing asked", read(3), "at 0")
	})
}

// TestMerged checks that a Change has Merged set if it combines several transactions.
func TestMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		answers := map[string]string{}
		s := answering(t, answers)
		n, _ := s.numbered()
		for rows, want := range map[string]bool{"12": false, "12 12": false, "11 12": true, "": false, "0": true} {
			text := ""
			for i, m := range strings.Fields(rows) {
				text += fmt.Sprintf("* %d FETCH (UID %d MODSEQ (%s) FLAGS ())\n", i+1, i+1, m)
			}
			s.set(func() { answers["EXAMINE"] = text + examined(12, 10) })
			c, ok, err := n.changesSince(t.Context(), 5, new(clientSelect))
			if err != nil || !ok || c.Merged != want {
				t.Errorf("rows %q: %+v, %v", rows, c, err)
			}
		}
	})
}
