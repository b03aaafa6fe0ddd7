package upstream

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A recordingHost is a host that records its calls.
type recordingHost struct {
	mu        sync.Mutex
	published []mailbox.Event
	abilities []bool
	ended     []mailbox.EventKind
}

func (*recordingHost) showChange(*box, *mailbox.Change) bool { return false }

func (n *recordingHost) publishChange(_ *box, c *mailbox.Change) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.published = append(n.published, mailbox.ChangeEvent(c))
}

func (n *recordingHost) failingChanged(b *box) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.abilities = append(n.abilities, !b.currentWatcher().failing.Load())
}

func (n *recordingHost) gone(_ *box, kind mailbox.EventKind) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ended = append(n.ended, kind)
}

// take returns the Changes published since the last call, as "PREV-MODSEQ", or as "hint MODSEQ" for
// a Truncated one.
func (n *recordingHost) take() (list []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range n.published {
		s := fmt.Sprintf("%d-%d", e.Change.Prev, e.Change.ModSeq)
		if e.Change.Truncated {
			s = fmt.Sprintf("hint %d", e.Change.ModSeq)
		}
		list = append(list, s)
	}
	n.published = nil
	return list
}

// A countingSyncer is a syncer for tests that need no messages. A test simulates a change on
// the server by calling the method change. The syncer then returns a Change that has only the old
// and the new mod-sequence.
type countingSyncer struct {
	mu      sync.Mutex
	server  mailbox.ModSeq // the server's mod-sequence
	known   mailbox.ModSeq
	begins  int
	looked  int
	full    int
	slow    time.Duration // duration of a refresh after it has read the server's state
	beginOf func(ctx context.Context, c *imapclient.Conn) error
}

func (f *countingSyncer) see() *mailbox.Change {
	f.mu.Lock()
	defer f.mu.Unlock()
	prev := f.known
	f.known = f.server
	if prev == 0 || prev == f.known {
		return nil
	}
	return &mailbox.Change{Prev: prev, ModSeq: f.known}
}

func (f *countingSyncer) begin(ctx context.Context, c *imapclient.Conn) (*mailbox.Change, error) {
	f.add(&f.begins)
	if f.beginOf != nil {
		if err := f.beginOf(ctx, c); err != nil {
			return nil, err
		}
	} else if err := c.Do(ctx, &imapclient.Select{Mailbox: "INBOX", ReadOnly: true}); err != nil {
		return nil, err
	}
	return f.see(), nil
}

func (f *countingSyncer) update(u imapclient.Update) bool { return u.Kind == imapclient.Exists }

func (f *countingSyncer) refresh(ctx context.Context, c *imapclient.Conn, scope refreshScope, _ imap.UIDSet) (*mailbox.Change, error) {
	f.add(&f.looked)
	if scope == allChanges {
		f.add(&f.full)
	}
	change := f.see()
	time.Sleep(f.slow)
	return change, c.Do(ctx, &imapclient.Noop{})
}

func (f *countingSyncer) at() progress {
	f.mu.Lock()
	defer f.mu.Unlock()
	return progress{3, f.known}
}

func (f *countingSyncer) add(n *int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*n++
}

func (f *countingSyncer) count(n *int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return *n
}

func (f *countingSyncer) change() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.server++
}

// watch starts a watcher of INBOX with the syncer f.
func (s *scriptedServer) watch(f syncer) (*mailboxWatcher, *recordingHost) {
	return s.watchNamed("INBOX", f)
}

// adaSession returns ada's session, which has no store.
func (s *scriptedServer) adaSession() *session {
	if s.session == nil {
		s.session = &session{
			Credential: s.user.CredentialOf(adaLogin),
			account:    &userAccount{Account: s.user},
			server:     s.server,
			delimiter:  "/",
			boxes:      map[string]*box{},
		}
		if strings.Contains(s.caps, "IDLE") {
			s.session.caps = imap.CapSet{imap.CapIdle: {}}
		}
	}
	return s.session
}

// startWatcher starts a watcher of b, as if a client had selected it.
func (s *scriptedServer) startWatcher(h host, b *box, f syncer) *mailboxWatcher {
	if s.store == nil {
		s.store = new(Store)
		s.t.Cleanup(s.store.watchers.Wait)
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	w := newMailboxWatcher(h, s.store.useAccountWatcher(b.session), b, f)
	w.selected = true
	b.setWatcher(w)
	w.scheduleResync(nil) // as a tracker does
	w.start(new(sync.WaitGroup))
	return w
}

// watchNamed starts a watcher of a mailbox with the syncer f.
func (s *scriptedServer) watchNamed(name string, f syncer) (*mailboxWatcher, *recordingHost) {
	n := &recordingHost{}
	b := &box{ID: mailbox.ID{1}, Account: mailbox.AccountID{2}, session: s.adaSession(), name: name, uidValidity: 7}
	w := s.startWatcher(n, b, f)
	s.t.Cleanup(func() {
		w.stop()
		<-w.done
	})
	return w, n
}

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		t.Errorf("%s: got %s, want %s", what, g, w)
	}
}

// TestWatcherIdles checks that changes reported in IDLE are published once, and that IDLE is
// repeated in time. The watcher must take an unused connection from the pool, and give it back when
// it stops.
func TestWatcherIdles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := newScriptedServer(t, func(s *scriptedServer) { s.o.CompareInterval = 0 })
		f := &countingSyncer{server: 100}
		w, n := s.watch(f)
		synctest.Wait()
		same(t, "at first", n.take(), []string{"hint 100"})
		same(t, "connections", s.dials, 1)
		for i := range 3 {
			synctest.Sleep(time.Second)
			f.change()
			s.tell("* 5 EXISTS")
			synctest.Wait()
			same(t, "published", n.take(), []string{fmt.Sprintf("%d-%d", 100+i, 101+i)})
		}
		s.tell("* OK still here")
		synctest.Wait()
		same(t, "IDLE", s.heard("IDLE"), 4)
		synctest.Sleep(3*s.o.IdleTime + time.Minute)
		same(t, "IDLE again", s.heard("IDLE"), 3)
		same(t, "looked", f.count(&f.looked), 3)
		w.stop()
		<-w.done
		open, idle := s.count()
		same(t, "connections after stop", []int{open, idle, s.dials}, []int{1, 0, 1})
		if _, _, err := w.requestResync(t.Context(), nil); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("resync after stop: %v", err)
		}
		l, err := s.adaSession().Get(t.Context(), connpool.Need{})
		if err != nil || !l.Used {
			t.Errorf("the connection was not given back: %v", err)
		}
		l.Release()
	})
}

// TestResyncsAreServedTogether checks that one refresh answers all waiting calls of resync. A call
// during a refresh needs another refresh, since the server may have answered before the call.
func TestResyncsAreServedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := newScriptedServer(t, nil)
		f := &countingSyncer{server: 100, slow: time.Second}
		w, n := s.watch(f)
		synctest.Sleep(2 * time.Second)
		n.take()
		var all sync.WaitGroup
		resync := func(at mailbox.ModSeq, change string) {
			all.Go(func() {
				c, reached, err := w.requestResync(t.Context(), nil)
				got := ""
				if c != nil {
					got = fmt.Sprintf("%d-%d", c.Prev, c.ModSeq)
				}
				same(t, "resync", []any{got, reached, err}, []any{change, progress{3, at}, nil})
			})
			synctest.Wait()
		}
		f.change()
		resync(101, "100-101") // ends IDLE, and is answered by the refresh in progress
		f.change()
		for range 5 {
			resync(102, "101-102")
		}
		all.Wait()
		same(t, "looked", f.count(&f.looked), 2)
		same(t, "published", n.take(), []string{"100-101", "101-102"})
		resync(102, "")
		all.Wait()
		same(t, "published without a change", n.take(), []string(nil))

		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		f.slow = time.Minute
		if _, _, err := w.requestResync(ctx, nil); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("a resync that takes too long: %v", err)
		}
	})
}

// TestWatcherComesBack checks that calls of resync fail and the host is informed while the server
// is down, and that changes made meanwhile are published when it is back.
func TestWatcherComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := newScriptedServer(t, nil)
		f := &countingSyncer{server: 100}
		w, n := s.watch(f)
		synctest.Sleep(time.Second)
		s.set(func() {
			s.down = true
			for _, nc := range s.conns {
				nc.HangUp()
			}
		})
		f.change()
		synctest.Wait()
		same(t, "able", n.abilities, []bool{false})
		if _, _, err := w.requestResync(t.Context(), nil); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("resync: %v", err)
		}
		synctest.Sleep(10 * time.Minute)
		if s.dials < 20 || s.dials > 200 {
			t.Errorf("%d attempts in ten minutes", s.dials)
		}
		s.set(func() { s.down = false })
		synctest.Sleep(2 * s.o.BackoffMax)
		same(t, "published", n.take(), []string{"hint 100", "100-101"})
		same(t, "able again", n.abilities[len(n.abilities)-1], true)
		_, idle := s.count()
		same(t, "in IDLE", idle, 1)
	})
}

// TestWatchersLog checks that the outage of a server and its end are logged at most once a second,
// and not for each mailbox.
func TestWatchersLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		log := &logLines{times: map[string]int{}}
		s := newScriptedServer(t, func(s *scriptedServer) { s.o.Log = zerolog.New(log).Level(zerolog.InfoLevel) })
		const many = 30
		for range many {
			s.watch(&countingSyncer{server: 100})
		}
		synctest.Sleep(2 * time.Second)
		s.set(func() {
			s.down = true
			for _, nc := range s.conns {
				nc.HangUp()
			}
		})
		synctest.Sleep(time.Minute)
		same(t, "lines", log.count("mailbox cannot be followed"), 1)
		s.set(func() { s.down = false })
		synctest.Sleep(2 * s.o.BackoffMax)
		_, idle := s.count()
		same(t, "in IDLE", idle, many)
		most := int(s.o.BackoffMax/time.Second) + 1
		if n := log.count("mailbox is followed again"); n == 0 || n > most {
			t.Errorf("%d lines within %v", n, s.o.BackoffMax)
		}
	})
}

// logLines counts log lines by message.
type logLines struct {
	mu    sync.Mutex
	times map[string]int
}

func (l *logLines) Write(p []byte) (int, error) {
	var line struct{ Message string }
	err := json.Unmarshal(p, &line)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.times[line.Message]++
	return len(p), err
}

func (l *logLines) count(message string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.times[message]
}
