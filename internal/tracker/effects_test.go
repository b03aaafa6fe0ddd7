package tracker

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// wantStoredFlags checks that a FETCH of all flags has the store's rows.
func (s *scene) wantStoredFlags() {
	s.Helper()
	var want []FlagRow
	for i, uid := range s.store.uids() {
		m := s.store.msgs[uid]
		want = append(want, FlagRow{Number: uint32(i + 1), UID: uid, ModSeq: m.modseq, Flags: m.flags})
	}
	got, err := s.flags(s.store.uids()...)
	s.must(err)
	s.want("flags", fmt.Sprint(got), fmt.Sprint(want))
}

// TestEachChangeByEachWay: however the tracker learns of a change, an idle client is woken, and old and
// new sessions get the store's state.
func TestEachChangeByEachWay(t *testing.T) {
	changes := map[string]func(*fakeStore) *mailbox.Change{
		"new mail":      func(s *fakeStore) *mailbox.Change { return s.add(2, 3) },
		"a new keyword": func(s *fakeStore) *mailbox.Change { return s.flag([]imap.UID{2}, "new") },
		"one is read":   func(s *fakeStore) *mailbox.Change { return s.flag([]imap.UID{1}, imap.FlagSeen) },
		"all are read":  func(s *fakeStore) *mailbox.Change { return s.flag(uidsFrom(1, 3), imap.FlagSeen) },
		"an expunge":    func(s *fakeStore) *mailbox.Change { return s.expunge(1) },
		"a gap at the end": func(s *fakeStore) *mailbox.Change {
			s.add(2, 0)
			return s.expunge(5)
		},
	}
	ways := map[string]func(*scene, *mailbox.Change){
		"an event": func(s *scene, c *mailbox.Change) { s.send(c) },
		"a loss":   func(s *scene, _ *mailbox.Change) { s.t.lost() },
		"a merged event": func(s *scene, c *mailbox.Change) {
			c.Merged = true
			if len(c.Added) > 0 {
				c.Flags = nil
			}
			s.send(c)
		},
		"a truncated change": func(s *scene, c *mailbox.Change) {
			s.send(&mailbox.Change{Mailbox: c.Mailbox, Line: c.Line, Prev: c.Prev, ModSeq: c.ModSeq, Truncated: true})
		},
		"a snapshot": func(s *scene, _ *mailbox.Change) {
			s.store.trim()
			s.t.lost()
		},
		"an event of a new Line": func(s *scene, _ *mailbox.Change) {
			s.store.newLine()
			s.flag(imap.FlagDraft, 3)
		},
		"a failed read": func(s *scene, _ *mailbox.Change) {
			s.store.fail(errDown)
			s.want("error", mailbox.KindOf(s.v.Refresh(s.Context())), mailbox.Unavailable)
			s.store.fail(nil)
		},
	}
	scenes := map[string]func(*scene){}
	for changeName, change := range changes {
		for wayName, report := range ways {
			scenes[changeName+" by "+wayName] = func(s *scene) {
				s.wantStoredFlags() // fills the cache
				report(s, change(s.store))
				synctest.Sleep(time.Second)
				s.want("the client was woken", s.c.n.Load() > 0, true)
				s.catchUp()
				s.wantStoredFlags()
				s.wantSelectAsAfterRestart()
			}
		}
	}
	inScenes(t, scenes)
}

// wantSelectAsAfterRestart compares a SELECT with one on a node that has not seen the mailbox before.
func (s *scene) wantSelectAsAfterRestart() {
	s.Helper()
	restarted := New(Options{Store: s.store, Bus: s.bus})
	defer restarted.Close()
	var answers []string
	for _, set := range []*Set{s.set, restarted} {
		v, err := set.Open(s.Context(), s.store.box, discard{})
		s.must(err)
		selected := v.Select()
		s.want("UIDNEXT", selected.UIDNext, s.store.uidNext)
		s.want("counts", selected.Counts, s.store.counts())
		answers = append(answers, fmt.Sprintf("%+v", selected))
		v.Close()
	}
	s.want("SELECT", answers[0], answers[1])
}

// TestMemoryFollowsTheMailbox: the budget counts the flags that are cached, whatever the history.
func TestMemoryFollowsTheMailbox(t *testing.T) {
	removals := map[string]func(*scene, *mailbox.Change){
		"an event": func(s *scene, c *mailbox.Change) { s.send(c) },
		"an own EXPUNGE at a backend": func(s *scene, c *mailbox.Change) {
			s.must(s.v.ReachChange(s.Context(), &mailbox.Change{Expunged: c.Expunged}))
		},
		"a repair": func(s *scene, _ *mailbox.Change) {
			s.store.flag([]imap.UID{1})
			s.must(s.v.Refresh(s.Context()))
			s.catchUp()
			s.wantStoredFlags()
		},
	}
	scenes := map[string]func(*scene){}
	for name, report := range removals {
		scenes[name] = func(s *scene) {
			s.wantStoredFlags()
			before := s.set.Stats().Bytes
			s.send(s.store.add(10, 0))
			_, grown, _ := s.t.memory()
			s.want("new mail takes memory", grown > before, true)
			report(s, s.store.expunge(uidsFrom(4, 13)...))
			_, after, _ := s.t.memory()
			s.want("bytes", after, before)
		}
	}
	scenes["a deleted mailbox"] = func(s *scene) {
		s.wantStoredFlags()
		s.delete()
		s.v.Close()
		s.want("stats", s.set.Stats(), Stats{Loads: 1})
	}
	scenes["a mailbox that is used again"] = func(s *scene) {
		s.v.Close()
		for i := range 2 {
			v, err := s.set.Open(s.Context(), s.store.box, discard{})
			s.must(err)
			if i == 1 {
				v.Close()
			}
		}
		s.want("bytes that could be freed", s.set.Stats().Bytes, int64(0))
	}
	inScenes(t, scenes)
}

func TestReadsOfTheStore(t *testing.T) {
	inScenes(t, map[string]func(*scene){
		"SELECT needs no flags if all mail is read": func(s *scene) {
			s.flag(imap.FlagSeen, 1, 2, 3)
			s.v.Close()
			s.wantSelectAsAfterRestart()
			s.wantReads("Page", 0)
		},
		"events during a repair need no further read": func(s *scene) {
			s.store.add(1, 0)
			s.once("after", "ChangesSince", func() { s.send(s.store.add(1, 0)) })
			s.must(s.v.Refresh(s.Context()))
			s.catchUp()
			s.wantReads("ChangesSince", 1)
		},
		"an outdated snapshot is read again": func(s *scene) {
			s.once("after", "Snapshot", func() { s.send(s.store.add(1, 0)) })
			s.must(s.resync())
			s.wantReads("Snapshot", 2)
		},
		"an outage is logged, and the attempts slow down": func(s *scene) {
			var log strings.Builder
			s.set.Log = zerolog.New(&log)
			s.store.fail(errDown)
			s.t.lost()
			synctest.Sleep(10 * time.Second)
			reads := s.store.count("ChangesSince")
			s.want(fmt.Sprint(reads, " reads are 10 to 25"), 10 <= reads && reads <= 25, true)
			s.want("a warning", strings.Contains(log.String(), "cannot be brought up to date"), true)
		},
		"lost changes are counted": func(s *scene) {
			s.store.editSnapshot = func(snapshot *mailstore.Snapshot) { snapshot.ModSeq-- }
			s.want("error", mailbox.KindOf(s.resync()), mailbox.Corrupt)
			s.want("count", s.set.Stats().SetBack, uint64(1))
		},
	})
}

// TestForgottenKeywords: no event says that the store has dropped a keyword. Beyond the limit, the tracker asks.
func TestForgottenKeywords(t *testing.T) {
	for _, c := range []struct{ listed, tolerated int }{{0, 2}, {2, 2}, {3, 6}} {
		inScene(t, func(s *scene) {
			s.set.MaxKeywords = 2
			for i := range c.listed {
				s.store.keywords = append(s.store.keywords, fmt.Sprint("k", i))
			}
			s.must(s.resync())
			for known := c.listed + 1; known <= c.tolerated+1; known++ {
				s.store.keywords = nil
				s.flag(imap.Flag(fmt.Sprint("new", known)), 1)
				synctest.Sleep(time.Second)
				want := known
				if known > c.tolerated {
					want = 1
				}
				s.want(fmt.Sprintf("keywords with %+v", c), len(s.v.Select().Keywords), want)
			}
		})
	}
}

// TestOwnerReadsMail: a guest with a private \Seen is not told.
func TestOwnerReadsMail(t *testing.T) {
	inScene(t, func(s *scene) {
		s.store.editSnapshot = func(snapshot *mailstore.Snapshot) { snapshot.PrivateSeen = true }
		s.must(s.resync())
		guest, err := s.set.OpenAs(s.Context(), s.store.box, ada, discard{})
		s.must(err)
		guest.Select()
		s.want(`a private \Seen`, guest.HasPrivateSeen(), true)

		c := s.store.flag([]imap.UID{1}, imap.FlagSeen)
		c.Account = bob
		c.Flags = append(c.Flags, mailbox.FlagChange{UIDs: c.Flags[0].UIDs, Flags: c.Flags[0].Flags, User: bob})
		s.send(c)
		s.want("news for the owner", s.v.HasNews(), true)
		s.want("news for the guest", guest.HasNews(), false)

		rows, err := guest.Flags(s.Context(), imap.UIDSetNum(1, 2), nil)
		s.must(err)
		s.want("the guest's rows", len(rows), 2)
		guest.Close()
		s.want("the guest is forgotten", s.t.guests == nil, true)
	})
}

func TestOldNamesOfSuppress(t *testing.T) {
	inScene(t, func(s *scene) {
		m := s.flag(imap.FlagSeen, 1).ModSeq
		s.v.Suppress(m)
		s.want("news after Own", s.v.HasNews(), false)
		s.v.TellAgain(m)
		s.want("news after Disown", s.v.HasNews(), true)
	})
}

// TestIncompleteChangeAfterOwnExpunge: an expunge that was confirmed excuses no missing message later, in
// whichever order the backend's answer and the Change arrive.
func TestIncompleteChangeAfterOwnExpunge(t *testing.T) {
	type report func(*scene, *mailbox.Change)
	answer := func(s *scene, c *mailbox.Change) {
		s.must(s.v.ReachChange(s.Context(), &mailbox.Change{Expunged: c.Expunged}))
	}
	event := func(s *scene, c *mailbox.Change) { s.send(c) }
	repair := func(s *scene, _ *mailbox.Change) { s.must(s.v.Refresh(s.Context())) }
	scenes := map[string]func(*scene){}
	for name, reports := range map[string][]report{
		"answer and event":           {answer, event},
		"event and answer":           {event, answer},
		"answer and repair":          {answer, repair},
		"repair and answer":          {repair, answer},
		"the answers of two clients": {answer, event, answer},
	} {
		scenes[name] = func(s *scene) {
			expunge := s.store.expunge(1)
			for _, report := range reports {
				report(s, expunge)
			}
			incomplete := s.store.add(1, 0)
			incomplete.Added = nil
			s.send(incomplete)
			synctest.Wait()
			s.catchUp()
		}
	}
	inScenes(t, scenes)
}
