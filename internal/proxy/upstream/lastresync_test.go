package upstream

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A slowSource takes a while for each resync.
type slowSource struct {
	recordingSource
	delay time.Duration
	ended atomic.Int64 // resyncs
}

func (c *slowSource) newSyncer() syncer { return c }

func (c *slowSource) refresh(ctx context.Context, on *imapclient.Conn, scope refreshScope, written imap.UIDSet) (*mailbox.Change, error) {
	if err := pause.Sleep(ctx, c.delay); err != nil {
		return nil, err
	}
	c.ended.Add(1)
	return c.recordingSource.refresh(ctx, on, scope, written)
}

// TestEventsOfLastWrites has a client that has just written in the mailbox Work.
func TestEventsOfLastWrites(t *testing.T) {
	const short = 100 * time.Millisecond
	const checkTimeout = 5 * time.Second // the time that a stopped watcher gets for its command
	for name, c := range map[string]struct {
		delay      time.Duration
		noWebhooks bool
		then       func(s *testStore, leave func())
		checked    bool
		took       time.Duration
	}{
		"DELETE waits": {
			delay: short, checked: true, took: short,
			then: func(s *testStore, _ func()) { s.must(s.Delete(s.Context(), s.accountID, "Work")) },
		},
		"DELETE without webhooks does not": {
			delay: short, noWebhooks: true,
			then: func(s *testStore, _ func()) { s.must(s.Delete(s.Context(), s.accountID, "Work")) },
		},
		"DELETE of another mailbox does not": {
			delay: short,
			then:  func(s *testStore, _ func()) { s.must(s.Delete(s.Context(), s.accountID, "Old")) },
		},
		"AwaitEvents waits for a slow server": {
			delay: 2 * closeGrace, checked: true, took: 2 * closeGrace,
			then: func(s *testStore, leave func()) {
				leave()
				s.AwaitEvents(s.Context())
			},
		},
		"a shutdown waits":                           {delay: short, then: leaveAndClose, checked: true, took: short},
		"a shutdown does not wait for a slow server": {delay: time.Hour, then: leaveAndClose, took: closeGrace + checkTimeout},
	} {
		oddServer(t, "IDLE UIDPLUS MOVE", replying(map[string]string{"UID MOVE": "* VANISHED 1\n"}), nil, func(s *testStore, _ *scriptedServer) {
			log := logLines{times: map[string]int{}}
			s.o.Log = zerolog.New(&log)
			s.o.NoWebhooks = c.noWebhooks
			s.login()
			work := s.lookup("Work").ID
			other := s.lookup("Other").ID
			source := &slowSource{mailbox: "Work"}
			s.boxes[work][0].source = source
			leave := s.Watch(work)
			synctest.Sleep(time.Second)
			before := source.ended.Load()
			source.delay = c.delay
			_, err := s.Move(s.Context(), work, other, uidRange(1, 1))
			s.must(err)

			start := time.Now()
			c.then(s, leave)
			same(t, name+": checked", source.ended.Load() > before, c.checked)
			took := time.Since(start).Truncate(short) // AwaitEvents polls at a shorter interval
			if took < c.took || took > 2*c.took {     // a resync may be under way already
				t.Errorf("%s: it took %v, want %v", name, took, c.took)
			}
			synctest.Wait()
			same(t, name+": warned", log.count("webhooks may miss the last changes of a mailbox, because the backend has not answered in time") > 0, c.took > closeGrace && !c.checked)
		})
	}
}

func leaveAndClose(s *testStore, leave func()) {
	leave()
	s.Close()
}

// TestLastResyncEnds: whether or not the backend answers, it keeps neither the watcher nor a planned end waiting.
func TestLastResyncEnds(t *testing.T) {
	for _, delay := range []time.Duration{time.Second, 24 * time.Hour} {
		oddServer(t, "IDLE UIDPLUS MOVE", replying(map[string]string{"UID MOVE": "* VANISHED 1\n"}), nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			work := s.lookup("Work").ID
			other := s.lookup("Other").ID
			b := s.boxes[work][0]
			source := &slowSource{mailbox: "Work"}
			b.source = source
			leave := s.Watch(work)
			synctest.Sleep(time.Second)
			source.delay = delay
			_, err := s.Move(s.Context(), work, other, uidRange(1, 1))
			s.must(err)
			leave()
			awaited := s.lastResyncsOf(b.session.account)
			if len(awaited) == 0 {
				t.Fatal("a planned end would not wait")
			}

			synctest.Sleep(time.Hour)
			same(t, "still watched", b.currentWatcher() != nil, false)
			for _, last := range awaited {
				same(t, "ended", last.Work().Ended(), true)
			}
		})
	}
}

// TestReaderLeavesAtOnce: without a write or a successor, no event is outstanding.
func TestReaderLeavesAtOnce(t *testing.T) {
	oddServer(t, "IDLE", nil, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		inbox := s.lookup("INBOX").ID
		b := s.boxes[inbox][0]
		b.source = &recordingSource{mailbox: "INBOX"}
		leave := s.Watch(inbox)
		synctest.Sleep(time.Minute)
		same(t, "publishes", b.isPublisher.Load(), true)
		leave()
		same(t, "still watched", b.currentWatcher() != nil, false)
	})
}
