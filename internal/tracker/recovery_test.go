package tracker

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// restart replaces the Set, and lets a new client select the mailbox. during runs after the first Snapshot.
func (s *scene) restart(during func()) {
	s.v.Close()
	s.set.Close()
	s.set = New(s.set.Options)
	s.Cleanup(s.set.Close)
	s.once("after", "Snapshot", during)
	s.c = openClient(s, s.set, s.store)
	s.v = s.c.view
	s.t = s.v.t
}

// sendPhantom delivers a Change that the store does not have, as one from before a failover.
func (s *scene) sendPhantom() {
	s.send(&mailbox.Change{Mailbox: s.store.box, Line: s.store.line, Prev: 98, ModSeq: 99})
}

// outrunLog changes a flag, and leaves the client behind the tracker's log.
func (s *scene) outrunLog() {
	s.flag("$Work", 1)
	s.must(s.resync())
	clear(s.store.reads)
}

// TestClientsLearnWithoutFurtherEvents: after each of these troubles, time alone must bring the store's state.
func TestClientsLearnWithoutFurtherEvents(t *testing.T) {
	troubles := map[string]func(*scene){
		"a gap during the first load": func(s *scene) {
			s.restart(func() {
				s.store.expunge(1)
				s.send(s.store.add(1, 0))
			})
		},
		"too many events during the first load": func(s *scene) {
			s.restart(func() {
				for range maxEarly + 1 {
					s.send(s.store.add(1, 0))
				}
			})
		},
		"a Change that the store lacks": func(s *scene) {
			s.sendPhantom()
			time.Sleep(time.Minute)
			s.wantReads("ChangesSince", 1)
		},
		"the same before a Snapshot": func(s *scene) {
			s.sendPhantom()
			s.must(s.resync())
			time.Sleep(time.Minute)
			s.wantReads("ChangesSince", 0)
		},
		"a message that only the old leader had": func(s *scene) {
			s.store.newLine()
			s.once("after", "Snapshot", func() {
				counts := mailbox.Counts{Messages: 4, UIDNext: 5}
				s.send(&mailbox.Change{Mailbox: s.store.box, Line: 1, Prev: 2, ModSeq: 3, Added: imap.UIDSetNum(4), Counts: counts})
			})
			s.must(s.resync())
		},
		"a comparison after an earlier one": func(s *scene) {
			var log strings.Builder
			s.set.Log = zerolog.New(zerolog.SyncWriter(&log))
			for uid := range imap.UID(2) {
				s.store.expunge(uid + 1)
				s.bus.Compare()
				time.Sleep(time.Minute)
			}
			synctest.Wait()
			s.want("reports", strings.Count(log.String(), `"mailboxes":1`), 2)
		},
	}
	for name, trouble := range troubles {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				trouble(s)
				time.Sleep(time.Minute)
				s.catchUp()
			})
		})
	}
}

func TestRepairsAndErrors(t *testing.T) {
	inScenes(t, map[string]func(*scene){
		"a loss during the repair of a gap does not wait again": func(s *scene) {
			s.store.add(1, 0)
			s.send(s.store.add(1, 0))
			s.once("after", "ChangesSince", s.t.lost)
			synctest.Sleep(s.set.GapWait)
			s.wantReads("ChangesSince", 2)
		},
		"a withdrawn right ends the View": func(s *scene) {
			s.store.fail(&mailbox.Error{Kind: mailbox.NoPerm})
			s.t.lost()
			synctest.Wait()
			s.want("notifications", s.c.n.Load(), int64(1))
			s.want("error", mailbox.KindOf(s.flush().Gone), mailbox.NoPerm)
		},
		"a reused UID ends the View, even without counts": func(s *scene) {
			s.send(s.store.expunge(2))
			s.catchUp()
			c := s.store.revive(2)
			c.Counts = mailbox.Counts{}
			s.send(c)
			synctest.Wait()
			s.want("error", mailbox.KindOf(s.flush().Gone), mailbox.Corrupt)
		},
		"an outdated process of the backend gets time": func(s *scene) {
			s.t.dropCache()
			s.store.rewind()
			start := time.Now()
			_, err := s.flags(1)
			s.want("error", mailbox.KindOf(err), mailbox.Unavailable)
			s.want("time", time.Since(start), oldTries*oldPause)
		},
		"flags that cannot be read are told later": func(s *scene) {
			c := s.store.flag([]imap.UID{1}, "$Work")
			c.Merged = true
			s.send(c)
			s.store.fail(errDown)
			s.want("error", s.v.Flush(s.Context(), true, 100, new(Update)), error(errDown))
			s.store.fail(nil)
			s.catchUp()
		},
		"a client behind the log finds a new Line": func(s *scene) {
			s.outrunLog()
			s.store.line++
			s.once("before", "Snapshot", func() { s.store.fail(errDown) })
			s.want("error", s.v.Flush(s.Context(), true, 100, new(Update)), error(errDown))
			s.store.fail(nil)
			time.Sleep(time.Minute)
			s.catchUp()
		},
		"a guest gets no flags that are newer than the tracker": func(s *scene) {
			guest, _ := s.invite()
			missed := s.store.flag([]imap.UID{1}, "$Work")
			_, err := guest.Flags(s.Context(), imap.UIDSetNum(1), nil)
			s.must(err)
			s.want("ModSeq", guest.ModSeq(), missed.ModSeq)
		},
	})
}

// TestRepetitionHidesNoEvent: a batch notifies the clients, although its last event changes nothing.
func TestRepetitionHidesNoEvent(t *testing.T) {
	for _, kind := range []mailbox.EventKind{mailbox.EventChanged, mailbox.EventDeleted, mailbox.EventUIDValidityChanged} {
		inScene(t, func(s *scene) {
			event := mailbox.Event{Kind: kind, Mailbox: s.store.box, Change: s.store.add(1, 0)}
			s.must(s.t.handle([]mailbox.Event{event, event}))
			s.want("notifications", s.c.n.Load(), int64(1))
		})
	}
}

// A countingStore counts its watches.
type countingStore struct {
	*fakeStore
	watches int
}

func (s *countingStore) Watch(mailbox.ID) (stop func()) {
	s.watches++
	return func() { s.watches-- }
}

var _ mailstore.Watched = (*countingStore)(nil)

// TestNothingIsLeft: however a tracker ends, it stops listening to the bus and watching the store.
func TestNothingIsLeft(t *testing.T) {
	reopen := func(s *scene, r Remote) {
		r.Reader = s.set.Store
		v, err := s.set.OpenRemote(s.Context(), s.store.box, discard{}, r)
		s.must(err)
		v.Close()
	}
	for name, play := range map[string]func(*scene){
		"a deleted mailbox is opened again": func(s *scene) {
			s.delete()
			reopen(s, Remote{})
			s.want("listeners", s.bus.Stats().Listeners, int64(1))
		},
		"the store has lost changes": func(s *scene) {
			s.store.rewind()
			reopen(s, Remote{Latest: true})
			s.want("the old View", mailbox.KindOf(s.flush().Gone), mailbox.Corrupt)
		},
		"a load fails": func(s *scene) {
			s.store.fail(errDown)
			_, err := s.set.Open(s.Context(), mailbox.NewID(), discard{})
			s.want("error", err, error(errDown))
			s.want("listeners", s.bus.Stats().Listeners, int64(1))
		},
		"one of two sessions gives up during the load": func(s *scene) {
			s.restart(func() {
				ended, cancel := context.WithCancel(s.Context())
				cancel()
				_, err := s.set.Open(ended, s.store.box, discard{})
				s.want("canceled", errors.Is(err, context.Canceled), true)
			})
		},
		"a repair is under way": func(s *scene) {
			s.once("before", "ChangesSince", func() { time.Sleep(time.Second) })
			s.t.lost()
			synctest.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				store := &countingStore{fakeStore: s.store}
				s.set.Store = store
				s.restart(func() {})
				play(s)
				s.v.Close()
				s.set.Close()
				s.want("listeners", s.bus.Stats().Listeners, int64(0))
				s.want("watches", store.watches, 0)
				s.want("repairs", s.set.repairs.Load(), int32(0))
			})
		})
	}
}
