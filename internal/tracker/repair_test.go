package tracker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// delete delivers the event that the mailbox was deleted.
func (s *scene) delete() {
	s.bus.Publish([]mailbox.Event{{Kind: mailbox.EventDeleted, Mailbox: s.store.box}})
}

// resync compares the tracker with a Snapshot.
func (s *scene) resync() error {
	s.locked(func() { s.t.needSnapshot = true })
	return s.t.reach(s.Context(), 0, 0)
}

// TestDoubtfulChanges edits the store's answer that nothing has changed.
func TestDoubtfulChanges(t *testing.T) {
	needs := func(snapshots int, edit func(*mailbox.Change)) func(*scene) {
		return func(s *scene) {
			s.store.editChange = edit
			s.must(s.v.Refresh(s.Context()))
			s.wantReads("ChangesSince", 1)
			s.wantReads("Snapshot", snapshots)
			s.want("notifications", s.c.n.Load(), int64(snapshots))
		}
	}
	inScenes(t, map[string]func(*scene){
		"no doubt":        needs(0, func(*mailbox.Change) {}),
		"no counts":       needs(0, func(c *mailbox.Change) { c.Counts = mailbox.Counts{} }),
		"truncated":       needs(1, func(c *mailbox.Change) { c.Truncated = true }),
		"another Line":    needs(1, func(c *mailbox.Change) { c.Line++ }),
		"another count":   needs(1, func(c *mailbox.Change) { c.Counts.Messages++ }),
		"another UIDNEXT": needs(1, func(c *mailbox.Change) { c.Counts.UIDNext++ }),
	})
}

func TestSnapshots(t *testing.T) {
	lineEnds := func(lost mailbox.ModSeq, want mailbox.Kind) func(*scene) {
		return func(s *scene) {
			known := s.v.ModSeq()
			s.store.newLine()
			s.store.editSnapshot = func(snapshot *mailstore.Snapshot) {
				snapshot.EndedLine = 1
				snapshot.Ended = known - lost
			}
			s.want("error", mailbox.KindOf(s.resync()), want)
			s.wantReads("Snapshot", 1)
		}
	}
	inScenes(t, map[string]func(*scene){
		"a Line has ended with all changes": lineEnds(0, mailbox.KindOf(nil)),
		"a Line has lost one change":        lineEnds(1, mailbox.Corrupt),
		"no Line has ended": func(s *scene) {
			s.store.editSnapshot = func(snapshot *mailstore.Snapshot) { snapshot.EndedLine = snapshot.Line }
			s.must(s.resync())
		},
		"without UIDNEXT": func(s *scene) {
			s.store.editSnapshot = func(snapshot *mailstore.Snapshot) { snapshot.Counts.UIDNext = 0 }
			s.must(s.resync())
			s.want("UIDNEXT", s.v.Select().UIDNext, imap.UID(4))
		},
		"older than one event": func(s *scene) {
			s.once("after", "Snapshot", func() { s.send(s.store.add(1, 0)) })
			s.must(s.resync())
			s.catchUp()
		},
		"newer than an event": func(s *scene) {
			s.once("before", "Snapshot", func() {
				s.send(s.store.add(1, 0))
				s.store.expunge(4)
			})
			s.must(s.resync())
			s.wantReads("Snapshot", 1)
			s.catchUp()
		},
		"needed during a read": func(s *scene) {
			s.once("after", "ChangesSince", func() { s.t.needSnapshot = true })
			s.must(s.v.Refresh(s.Context()))
			s.wantReads("Snapshot", 1)
		},
		"needed during a failed read": func(s *scene) {
			s.store.fail(errDown)
			s.once("after", "ChangesSince", func() { s.t.needSnapshot = true })
			s.want("error", s.v.Refresh(s.Context()), error(errDown))
			s.store.fail(nil)
			s.must(s.v.Refresh(s.Context()))
			s.wantReads("Snapshot", 1)
		},
		"needed before an own Change": func(s *scene) {
			s.t.needSnapshot = true
			s.must(s.v.ReachChange(s.Context(), s.flag("$Work", 1)))
			s.wantReads("Snapshot", 0)
			s.want("still needed", s.t.needSnapshot, true)
		},
		"the highest UID returns": func(s *scene) {
			s.send(s.store.expunge(3))
			s.catchUp()
			s.send(s.store.revive(3))
			synctest.Wait()
			s.want("error", mailbox.KindOf(s.flush().Gone), mailbox.Corrupt)
		},
	})
}

func TestTrustStore(t *testing.T) {
	const modseq = 5
	for _, c := range []struct {
		heardBefore, heard mailbox.ModSeq
		dropsEarly, behind bool
	}{
		{modseq, modseq, false, false},
		{modseq + 1, modseq + 1, true, false},
		{modseq, modseq + 1, false, true},
		{modseq + 1, modseq + 2, false, true},
	} {
		tr := tracker{loaded: true, modseq: modseq, heard: c.heard, early: make([]*mailbox.Change, 1)}
		tr.trustStore(c.heardBefore)
		if (tr.early == nil) != c.dropsEarly || tr.behind() != c.behind {
			t.Errorf("%+v: got %d early Changes, and behind is %v", c, len(tr.early), tr.behind())
		}
	}
}

func TestLargestChange(t *testing.T) {
	for added, want := range map[imap.UID]bool{maxAdded: false, maxAdded + 1: true} {
		var tr tracker
		tr.receive(&mailbox.Change{Added: imap.UIDSet{{Start: 1, Stop: added}}})
		if tr.stale != want {
			t.Errorf("after %d new messages, stale is %v", added, tr.stale)
		}
	}
}

// TestNoNeedlessReads has states in which reading the store would help nobody.
func TestNoNeedlessReads(t *testing.T) {
	repairEnds := func(end func(s *scene)) func(*scene) {
		return func(s *scene) {
			s.store.fail(errDown)
			s.t.lost()
			synctest.Wait()
			end(s)
			time.Sleep(time.Minute)
			s.want("repairs", s.set.repairs.Load(), int32(0))
		}
	}
	inScenes(t, map[string]func(*scene){
		"the last View closes during a repair":   repairEnds(func(s *scene) { s.v.Close() }),
		"the mailbox is deleted during a repair": repairEnds((*scene).delete),
		"a loss without Views": func(s *scene) {
			s.v.Close()
			s.t.lost()
			synctest.Wait()
			s.wantReads("ChangesSince", 0)
		},
		"a loss in a deleted mailbox": func(s *scene) {
			s.delete()
			s.want("error", mailbox.KindOf(s.v.Refresh(s.Context())), mailbox.NonExistent)
			s.want("error of Reach", mailbox.KindOf(s.v.Reach(s.Context(), 99)), mailbox.NonExistent)
			s.wantReads("ChangesSince", 0)
		},
		"the mailbox is deleted during a read": func(s *scene) {
			s.store.add(1, 0)
			s.once("after", "ChangesSince", s.delete)
			s.want("error", mailbox.KindOf(s.v.Refresh(s.Context())), mailbox.NonExistent)
			s.want("new messages", s.v.Untold().String(), "")
			s.wantReads("Snapshot", 0)
		},
		"a Change without counts": func(s *scene) {
			c := s.store.flag([]imap.UID{1}, "$Work")
			c.Counts = mailbox.Counts{}
			s.send(c)
			synctest.Wait()
			s.wantReads("Snapshot", 0)
		},
		"a ModSeq that the store lacks": func(s *scene) {
			s.want("error", s.v.Reach(s.Context(), 99), error(errNotYet))
			s.wantReads("ChangesSince", 1)
		},
		"a reached ModSeq after a loss": func(s *scene) {
			s.t.markStale()
			s.must(s.v.Reach(s.Context(), s.v.ModSeq()))
			s.wantReads("ChangesSince", 0)
		},
		"a reached ModSeq during a read": func(s *scene) {
			s.t.reading = make(chan struct{})
			ctx, cancel := context.WithCancel(s.Context())
			cancel()
			s.must(s.t.reach(ctx, s.t.line, 1))
		},
	})
}

func TestLossDuringRepairIsRepairedAtOnce(t *testing.T) {
	inScene(t, func(s *scene) {
		s.once("after", "ChangesSince", s.t.lost)
		s.t.lost()
		synctest.Wait()
		s.wantReads("ChangesSince", 2)
	})
}

func TestOutdatedEarlyChangesAreDropped(t *testing.T) {
	inScene(t, func(s *scene) {
		m := s.t.modseq
		s.t.early = []*mailbox.Change{{Line: 2, Prev: m, ModSeq: m + 1}, {Line: 1, Prev: m - 1, ModSeq: m}}
		s.want("applied", s.t.catchUp(), false)
		s.want("left", len(s.t.early), 0)
	})
}

func TestComparisonPausesOnlyAfterReads(t *testing.T) {
	pauses := func(want bool, prepare func(s *scene)) func(*scene) {
		return func(s *scene) {
			s.t.needSnapshot = true
			prepare(s)
			s.set.comparison.queue = []*tracker{s.t}
			start := time.Now()
			s.set.compareQueued()
			s.want("paused", time.Since(start) > 0, want)
		}
	}
	inScenes(t, map[string]func(*scene){
		"due":          pauses(true, func(*scene) {}),
		"deleted":      pauses(false, (*scene).delete),
		"read since":   pauses(false, func(s *scene) { s.must(s.resync()) }),
		"under repair": pauses(false, func(s *scene) { s.t.repairing = true }),
		"closed": func(s *scene) {
			s.set.Close()
			s.t.needSnapshot = true
			s.set.comparison.queue = []*tracker{s.t, s.t}
			s.set.compareQueued()
			s.want("left in the queue", len(s.set.comparison.queue), 1)
			s.want("a goroutine starts", s.set.background.run(func() {}), false)
		},
	})
}

func TestOpenAndRelease(t *testing.T) {
	open := func(s *scene) error {
		_, err := s.set.Open(s.Context(), s.store.box, new(counter))
		return err
	}
	budget := func(lacking int64, want int) func(*scene) {
		return func(s *scene) {
			idle, _, _ := s.t.memory()
			s.set.Budget = idle - lacking
			s.v.Close()
			s.want("trackers", s.set.Stats().Trackers, want)
		}
	}
	inScenes(t, map[string]func(*scene){
		"within the budget": budget(0, 1),
		"beyond the budget": budget(1, 0),
		"a deleted mailbox is not kept": func(s *scene) {
			s.delete()
			s.v.Close()
			s.want("trackers", s.set.Stats().Trackers, 0)
		},
		"a failed read is not repeated": func(s *scene) {
			s.t.revived = imap.UIDSetNum(9)
			s.store.fail(errDown)
			s.want("error", open(s), error(errDown))
			s.wantReads("Snapshot", 1)
		},
		"a failed first read is neither repeated nor kept": func(s *scene) {
			s.set.forget(s.t)
			s.store.fail(errDown)
			s.want("error", open(s), error(errDown))
			s.want("trackers", s.set.Stats().Trackers, 0)
			s.once("before", "Snapshot", s.delete)
			s.want("error", open(s), error(errDown))
			s.wantReads("Snapshot", 2)
		},
		"no goroutine stays": func(s *scene) {
			s.must(open(s))
			s.set.background.running.Wait() // synctest reports a deadlock otherwise
		},
		"a store without Watch": func(s *scene) {
			s.v.Close()
			s.set.Store = struct{ Source }{s.store}
			s.must(open(s))
		},
	})
}
