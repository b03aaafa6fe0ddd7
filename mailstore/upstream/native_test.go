package upstream

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// numbered returns a nativeSource for INBOX on the scriptedServer, and the host that records the
// events of the nativeSource.
func (s *scriptedServer) numbered() (*nativeSource, *recordingHost) {
	h := &recordingHost{}
	b := &box{Box: Box{ID: mailbox.ID{1}, Account: mailbox.AccountID{2}}, account: s.session(), name: "INBOX", uidValidity: 7}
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
		answers := map[string]string{
			"EXAMINE":                          strings.Replace(examined(50, 10), "3 EXISTS", "6 EXISTS", 1),
			"UID SEARCH RETURN (ALL) ALL":      "* ESEARCH UID ALL 1:3,8:12\n$ OK\n",
			"UID SEARCH RETURN (MIN) NOT SEEN": "* ESEARCH UID MIN 9\n$ OK\n",
			"STATUS \"INBOX\"":                 "* STATUS INBOX (MESSAGES 8 UNSEEN 2)\n$ OK\n",
		}
		s := answering(t, answers)
		n, _ := s.numbered()
		got, err := n.snapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		same(t, "UIDs", got.UIDs.String(), "1:3,8:9")
		same(t, "the rest", []any{got.ModSeq, got.UIDValidity, got.Counts.UIDNext, got.Counts.Messages, got.Counts.Unseen, got.FirstUnseen, got.Keywords, got.Floor, got.Line == n.box.Line},
			[]any{50, 7, 10, 6, 2, 9, "[Work $Junk]", 1, true})
		s.set(func() { answers["UID SEARCH RETURN (MIN) NOT SEEN"] = "* ESEARCH UID MIN 10\n$ OK\n" })
		if got, err = n.snapshot(t.Context()); err != nil || got.FirstUnseen != 0 {
			t.Errorf("first unseen %d, which came later; %v", got.FirstUnseen, err)
		}
		for set, want := range map[string]imap.UIDSet{"": nil, "1:9": {{Start: 1, Stop: 9}}, "1:3": {{Start: 1, Stop: 3}, {Start: 10, Stop: 11}}} {
			same(t, "below", below(want, 10).String(), set)
		}
	})
}

// TestNativeSnapshotOfBillions checks that a server cannot make a snapshot have more messages than
// it counts, or than a mailbox may have.
func TestNativeSnapshotOfBillions(t *testing.T) {
	for exists, want := range map[string]mailbox.Kind{"3": mailbox.Unavailable, "4294967294": mailbox.Limit} {
		synctest.Test(t, func(t *testing.T) {
			s := answering(t, map[string]string{
				"EXAMINE":                     strings.Replace(examined(50, 4294967295), "3 EXISTS", exists+" EXISTS", 1),
				"UID SEARCH RETURN (ALL) ALL": "* ESEARCH UID ALL 1:4294967294\n$ OK\n",
			})
			n, _ := s.numbered()
			if got, err := n.snapshot(t.Context()); mailbox.KindOf(err) != want {
				t.Errorf("%s messages: %+v, %v", exists, got, err)
			}
		})
	}
}

// TestNativeKeywords checks that keywords of few messages cannot exceed the memory limit for
// results.
func TestNativeKeywords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		l, err := s.user.Get(t.Context(), n.box.want(true))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Release()
		f := n.newSyncer()
		if _, err := f.begin(t.Context(), l.Conn); err != nil {
			t.Fatal(err)
		}
		if c, err := f.refresh(t.Context(), l.Conn, false, nil); err != nil || !c.Truncated {
			t.Errorf("change %.100s, %v", fmt.Sprint(c), err)
		}
	})
}

// TestStatusIsAhead: at Stalwart, a new mailbox raises HIGHESTMODSEQ in STATUS, but not in EXAMINE.
// The mailbox keeps the higher one, unless the lower one hides a change of its messages.
func TestStatusIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := map[string]string{
			"EXAMINE":                 examined(50, 10),
			"STATUS":                  "* STATUS INBOX (MESSAGES 3 UIDNEXT 10 HIGHESTMODSEQ 52)\n$ OK\n",
			"UID FETCH":               "* 2 FETCH (UID 2 FLAGS (\\Flagged) MODSEQ (51))\n$ OK\n",
			"UID SEARCH RETURN (ALL)": "* ESEARCH UID ALL 1:3\n$ OK\n",
		}
		s := answering(t, answers)
		n, _ := s.numbered()
		syncer := n.newSyncer().(*nativeSyncer)
		err := n.run(t.Context(), func(c *conn.Conn) error {
			if _, err := syncer.begin(t.Context(), c); err != nil {
				return err
			}
			_, err := syncer.refresh(t.Context(), c, false, nil)
			return err
		})
		if at := syncer.at(); at.modseq != 52 || err != nil {
			t.Fatalf("the watcher is at %d, want 52; %v", at.modseq, err)
		}

		s.set(func() { answers["EXAMINE"] = examined(51, 10) })
		var page mailstore.Page
		if err := n.page(t.Context(), imap.UIDSetNum(2), 10, &page); page.ModSeq != 52 || err != nil {
			t.Errorf("the page is at %d, want 52; %v", page.ModSeq, err)
		}
		if snapshot, err := n.snapshot(t.Context()); err != nil || snapshot.ModSeq != 52 {
			t.Errorf("got %+v, want a snapshot at 52; %v", snapshot, err)
		}

		s.set(func() { answers["EXAMINE"] = examined(50, 10) })
		if _, err := n.snapshot(t.Context()); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("a state without the new flag: got %v, want a temporary error", err)
		}
	})
}

// TestNativeBehind checks that an answer with an older state is refused at first, since another
// machine of the server may have sent it. If the state stays old, it is accepted.
func TestNativeBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := map[string]string{"EXAMINE": examined(100, 10), "UID SEARCH RETURN (ALL)": "* ESEARCH UID ALL 1:3\n$ OK\n"}
		s := answering(t, answers)
		n, h := s.numbered()
		tell := func(modseq int) { s.set(func() { answers["EXAMINE"] = examined(modseq, 10) }) }
		ask := func() (mailbox.ModSeq, error) {
			snapshot, err := n.snapshot(t.Context())
			if err != nil {
				return 0, err
			}
			return snapshot.ModSeq, nil
		}
		if m, err := ask(); m != 100 || err != nil {
			t.Fatal(m, err)
		}
		tell(99)
		for range 3 {
			if m, err := ask(); mailbox.KindOf(err) != mailbox.Unavailable {
				t.Errorf("at %d, %v", m, err)
			}
		}
		tell(101) // the other machine has caught up
		if m, err := ask(); m != 101 || err != nil {
			t.Error(m, err)
		}
		tell(99)
		_, _ = ask()
		time.Sleep(s.o.BackoffMax)
		if m, err := ask(); m != 99 || err != nil {
			t.Errorf("at %d, %v after a while", m, err)
		}
		if c, ok, err := n.changesSince(t.Context(), 101); ok || err != nil {
			t.Errorf("changes since the future: %v, %v", c, err)
		}
		same(t, "gone", h.ended, []mailbox.EventKind(nil))
	})
}

// TestNativeAskedAgain checks all operations on a server that answers with an old state. If the
// server soon answers with the new state, the operation must wait for it and succeed. If the state
// stays old, the operation must fail after all attempts. Reading flags must succeed at the first
// attempt, with the old mod-sequence.
func TestNativeAskedAgain(t *testing.T) {
	// late is the number of answers with the old state.
	for _, late := range []int{0, 1, behindTries - 1, behindTries} {
		for name, ask := range map[string]func(t *testing.T, n *nativeSource, f *nativeSyncer, c *conn.Conn) (mailbox.ModSeq, error){
			"snapshot": func(t *testing.T, n *nativeSource, _ *nativeSyncer, _ *conn.Conn) (mailbox.ModSeq, error) {
				s, err := n.snapshot(t.Context())
				if err != nil {
					return 0, err
				}
				return s.ModSeq, nil
			},
			"changes": func(t *testing.T, n *nativeSource, _ *nativeSyncer, _ *conn.Conn) (mailbox.ModSeq, error) {
				c, ok, err := n.changesSince(t.Context(), 98)
				if err != nil || !ok {
					return 0, err
				}
				return c.ModSeq, nil
			},
			"leader, by EXAMINE": func(t *testing.T, n *nativeSource, f *nativeSyncer, c *conn.Conn) (mailbox.ModSeq, error) {
				_, err := f.refresh(t.Context(), c, true, nil)
				m := f.at().modseq
				return m, err
			},
			"leader, by FETCH": func(t *testing.T, n *nativeSource, f *nativeSyncer, c *conn.Conn) (mailbox.ModSeq, error) {
				_, err := f.refresh(t.Context(), c, false, nil)
				m := f.at().modseq
				return m, err
			},
		} {
			t.Run(fmt.Sprint(name, ", late ", late), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					modseq, left, asked := 99, 0, 0
					said := 0 // mod-sequence in the last EXAMINE, which STATUS repeats until NOOP
					s := newScriptedServer(t, func(s *scriptedServer) {
						s.caps = "ESEARCH QRESYNC"
						s.reply = func(command string) string {
							examine, status := strings.HasPrefix(command, "EXAMINE"), strings.Contains(command, "HIGHESTMODSEQ")
							if !examine && !status {
								if strings.HasPrefix(command, "UID SEARCH RETURN (ALL)") {
									return "* ESEARCH UID ALL 1:3\n$ OK\n"
								}
								if command == "NOOP" {
									said = 0
								}
								return ""
							}
							if status && said > 0 {
								return fmt.Sprintf("* STATUS INBOX (MESSAGES 3 UIDNEXT 10 UNSEEN 2 HIGHESTMODSEQ %d)\n$ OK\n", said)
							}
							m := modseq
							if asked++; left > 0 {
								left, m = left-1, 99
							}
							if examine {
								said = m
								return examined(m, 10)
							}
							return fmt.Sprintf("* STATUS INBOX (MESSAGES 3 UIDNEXT 10 UNSEEN 2 HIGHESTMODSEQ %d)\n$ OK\n", m)
						}
					})
					n, h := s.numbered()
					l, err := s.user.Get(t.Context(), n.box.want(true))
					if err != nil {
						t.Fatal(err)
					}
					defer l.Release()
					f := n.newSyncer().(*nativeSyncer)
					if _, err := f.begin(t.Context(), l.Conn); err != nil {
						t.Fatal(err)
					}
					s.set(func() { modseq = 100 })
					// This makes 100 the highest known mod-sequence.
					if _, err := n.snapshot(t.Context()); err != nil {
						t.Fatal(err)
					}
					s.set(func() { left, asked = late, 0 })
					began := time.Now()
					m, err := ask(t, n, f, l.Conn)
					tries := min(late+1, behindTries)
					same(t, "asked", asked, tries)
					same(t, "waited", time.Since(began), time.Duration(tries-1)*behindPause)
					if late < behindTries {
						if m != 100 || err != nil {
							t.Errorf("at %d, %v", m, err)
						}
						return
					}
					if !errors.Is(err, errBehind) || name != "leader, by EXAMINE" && name != "leader, by FETCH" && mailbox.KindOf(err) != mailbox.Unavailable {
						t.Errorf("at %d, %v", m, err)
					}
					same(t, "gone", h.ended, []mailbox.EventKind(nil))
					var p mailstore.Page
					s.set(func() { left, asked = 1, 0 })
					if err := n.page(t.Context(), imap.UIDSet{{Start: 1, Stop: 3}}, 3, &p); err != nil || p.ModSeq != 99 || asked != 1 {
						t.Errorf("a page at %d, asked for %d times, %v", p.ModSeq, asked, err)
					}
					if m, err := ask(t, n, f, l.Conn); m != 100 || err != nil {
						t.Errorf("afterwards: at %d, %v", m, err)
					}
				})
			})
		}
	}
}

// TestNativeMoves expunges a message during a request. The resulting Change or snapshot must not
// have the message, and must have the mod-sequence after the expunge.
func TestNativeMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		modseq, uids, count := 100, "1:3", 3
		expunge := func() { modseq, uids, count = modseq+2, "1,3", 2 }
		var vanished string // since mod-sequence 100
		var during string   // another client expunges 2 after this command
		s := newScriptedServer(t, func(s *scriptedServer) {
			s.caps = "ESEARCH QRESYNC"
			s.reply = func(command string) string {
				defer func() {
					if during != "" && strings.HasPrefix(command, during) {
						during, vanished = "", "* VANISHED (EARLIER) 2\n"
						expunge()
					}
				}()
				switch {
				case strings.HasPrefix(command, "EXAMINE"):
					return vanished + strings.Replace(examined(modseq, 10), "3 EXISTS", fmt.Sprint(count, " EXISTS"), 1)
				case strings.HasPrefix(command, "UID SEARCH RETURN (ALL)"):
					return "* ESEARCH UID ALL " + uids + "\n$ OK\n"
				case strings.HasPrefix(command, "STATUS"):
					return fmt.Sprintf("* STATUS INBOX (MESSAGES %d UIDNEXT 10 UNSEEN 2 HIGHESTMODSEQ %d)\n$ OK\n", count, modseq)
				case strings.HasPrefix(command, "UID FETCH"):
					return vanished + "$ OK\n"
				}
				return ""
			}
		})
		n, _ := s.numbered()
		l, err := s.user.Get(t.Context(), n.box.want(true))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Release()
		f := n.newSyncer()
		if _, err := f.begin(t.Context(), l.Conn); err != nil {
			t.Fatal(err)
		}
		s.set(func() { during = "STATUS" })
		c, err := f.refresh(t.Context(), l.Conn, false, nil)
		if err != nil || c == nil || c.ModSeq != 102 || c.Expunged.String() != "2" {
			t.Errorf("%+v, %v", c, err)
		}
		s.set(func() { uids, count, during = "1:3", 3, "EXAMINE" })
		snapshot, err := n.snapshot(t.Context())
		if err != nil || snapshot.UIDs.String() != "1,3" || snapshot.ModSeq != 104 {
			t.Errorf("%+v, %v", snapshot, err)
		}
	})
}

// TestNativeGone checks that every operation reports a deleted or replaced mailbox to the host.
func TestNativeGone(t *testing.T) {
	for answer, want := range map[string]mailbox.EventKind{
		"$ NO [NONEXISTENT] no\n": mailbox.EventDeleted, "* OK [UIDVALIDITY 8] x\n* OK [HIGHESTMODSEQ 9] x\n$ OK\n": mailbox.EventUIDValidityChanged,
		"* OK [UIDVALIDITY 7] x\n* OK [NOMODSEQ] x\n$ OK\n": mailbox.EventUIDValidityChanged, "$ NO [UNAVAILABLE] no\n": 0} {
		synctest.Test(t, func(t *testing.T) {
			s := answering(t, map[string]string{"EXAMINE": answer})
			for i, ask := range []func(n *nativeSource) error{
				func(n *nativeSource) error { _, err := n.snapshot(t.Context()); return err },
				func(n *nativeSource) error { _, _, err := n.changesSince(t.Context(), 5); return err },
				func(n *nativeSource) error {
					return n.page(t.Context(), imap.UIDSet{{Start: 1, Stop: 5}}, 5, &mailstore.Page{})
				},
			} {
				n, h := s.numbered()
				n.highest = 5 // the mailbox has had mod-sequences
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
			return text
		}
		some := []imap.UIDRange{{Start: 1, Stop: 5}, {Start: 8, Stop: 8}}
		same(t, "page", read(10, some...), "at 50 2:6:d 3:8:e 8:9:a")
		same(t, "two of three", read(2, some...), "at 50 2:6:d 3:8:e and more")
		same(t, "three of three", read(3, some...), "at 50 2:6:d 3:8:e 8:9:a")

		s.set(func() { answers["UID FETCH 4"] = row(4, 51, "x") + "$ OK\n" })
		same(t, "changing all the time", read(10, imap.UIDRange{Start: 4, Stop: 4}), "at 50 4:50:x")

		s.set(func() {
			answers["UID SEARCH RETURN (ALL) UID 1:4294967295"] = "* ESEARCH UID ALL 2,6:9\n$ OK\n"
			answers["UID FETCH 2,6:7 "] = row(2, 1, "a") + row(6, 1, "b") + "$ OK\n" // 7 is gone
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
		answers := map[string]string{}
		s := answering(t, answers)
		n, _ := s.numbered()
		for rows, want := range map[string]bool{"12": false, "12 12": false, "11 12": true, "": false, "0": true} {
			text := ""
			for i, m := range strings.Fields(rows) {
				text += fmt.Sprintf("* %d FETCH (UID %d MODSEQ (%s) FLAGS ())\n", i+1, i+1, m)
			}
			s.set(func() { answers["EXAMINE"] = text + examined(12, 10) })
			c, ok, err := n.changesSince(t.Context(), 5)
			if err != nil || !ok || c.Merged != want {
				t.Errorf("rows %q: %+v, %v", rows, c, err)
			}
		}
	})
}

// TestNativeOvertaken changes a mailbox during the leader's request, after the server has sent the
// mailbox's mod-sequence. The leader must then ask again. It must not wait for a report of the
// change, because the server may never send one.
func TestNativeOvertaken(t *testing.T) {
	for _, before := range []int{100, 101} { // the mod-sequence at the start of the request
		for _, told := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				now, overtaken := 100, true
				row := func() string { return fmt.Sprintf("* 1 FETCH (UID 1 MODSEQ (%d) FLAGS (\\Seen))\n", now) }
				s := newScriptedServer(t, func(s *scriptedServer) {
					s.caps = "ESEARCH QRESYNC IDLE"
					s.reply = func(command string) string {
						switch {
						case strings.HasPrefix(command, "EXAMINE"):
							return examined(now, 10)
						case strings.HasPrefix(command, "STATUS") && strings.Contains(command, "HIGHESTMODSEQ"):
							text := fmt.Sprintf("* STATUS INBOX (MESSAGES 3 UIDNEXT 10 UNSEEN 2 HIGHESTMODSEQ %d)\n$ OK\n", now)
							if !overtaken {
								overtaken = true
								now = before + 1
								if told {
									text += row()
								}
							}
							return text
						case strings.HasPrefix(command, "UID FETCH 1:9 "):
							var since int
							if _, err := fmt.Sscanf(command[strings.Index(command, "CHANGEDSINCE"):], "CHANGEDSINCE %d", &since); err != nil {
								t.Error(err)
							}
							if now > since {
								return row() + "$ OK\n"
							}
						}
						return ""
					}
				})
				n, _ := s.numbered()
				h := &recordingHost{}
				w := s.startWatcher(h, n.box, n.newSyncer())
				defer func() { w.stop(); <-w.done }()
				pass(time.Second)
				h.take() // the first hint
				s.set(func() { now, overtaken = before, false })
				s.tell("* 3 EXISTS")
				synctest.Wait()
				time.Sleep(time.Minute)
				synctest.Wait()
				if m := w.syncer.at().modseq; m != mailbox.ModSeq(before+1) {
					t.Errorf("start at %d, reported %v: the watcher is at %d, the server at %d; published %v", before, told, m, now, h.take())
				}
			})
		}
	}
}
