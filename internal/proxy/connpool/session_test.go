package connpool_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// logInMany returns the first of n clients of ada with the same password.
func logInMany(t *testing.T, s *connpool.Server, n int) *client {
	t.Helper()
	first := logIn(t, s, secret)
	for range n - 1 {
		logIn(t, s, secret)
	}
	return first
}

func (c *client) lease() *connpool.Lease {
	c.t.Helper()
	l, err := c.session().Get(c.ctx, connpool.Need{})
	if err != nil {
		c.t.Fatal(err)
	}
	return l
}

// A watcher always asks for a connection, and releases it when it is preempted, as those of imapd do.
type watcher struct {
	mu     sync.Mutex
	ticket *connpool.Ticket
	lease  *connpool.Lease
}

func (c *client) startWatcher(name string) *watcher {
	request := scheduler.Request{Kind: scheduler.Watch, Mailbox: name}
	if name == mailbox.Inbox {
		request.Kind = scheduler.WatchInbox
	}
	w := new(watcher)
	go func() {
		for c.ctx.Err() == nil {
			ticket := c.session().Request(request)
			w.set(ticket, nil)
			l, err := ticket.Await(c.ctx)
			w.set(nil, l)
			if err != nil {
				return
			}
			preempted, stop := context.WithCancel(c.ctx)
			c.session().OnPreemption(l, stop)
			<-preempted.Done()
			l.Release()
		}
	}()
	synctest.Sleep(2 * time.Second)
	return w
}

func (w *watcher) set(ticket *connpool.Ticket, l *connpool.Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ticket, w.lease = ticket, l
}

// expect checks why the watcher has no connection. scheduler.None means that it has one.
func (w *watcher) expect(t *testing.T, want scheduler.Obstacle) {
	t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	got := scheduler.None
	if w.ticket != nil {
		got, _ = w.ticket.Obstacle()
	}
	if got != want || (w.lease != nil) != (want == scheduler.None) {
		t.Errorf("the watcher has the obstacle %q and the lease %p, want the obstacle %q", got, w.lease, want)
	}
}

func (f *backend) expectCounts(t *testing.T, wantOpen, wantLogins int) {
	t.Helper()
	synctest.Wait()
	if open, logins := f.count(); open != wantOpen || logins != wantLogins {
		t.Errorf("%d connections after %d logins, want %d after %d", open, logins, wantOpen, wantLogins)
	}
}

// TestSessionOfOneClient: a client's commands and its watcher take turns on the connection of its login.
func TestSessionOfOneClient(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logIn(t, s, secret)
		inbox := c.startWatcher("INBOX")
		inbox.expect(t, scheduler.None)

		command := c.lease()
		synctest.Sleep(time.Minute)
		inbox.expect(t, scheduler.Busy)
		command.Release()
		synctest.Sleep(scheduler.Settle)
		inbox.expect(t, scheduler.None)
		f.expectCounts(t, 1, 1)
	})
}

// TestSessionOfSeveralClients: they get a connection each, and keep only one while they need no more.
func TestSessionOfSeveralClients(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logInMany(t, s, 3)
		f.expectCounts(t, 1, 1)
		leases := []*connpool.Lease{c.lease(), c.lease(), c.lease()}
		fourth := c.session().Request(scheduler.Request{Kind: scheduler.Command})
		synctest.Sleep(time.Minute)
		f.expectCounts(t, 3, 3)

		leases[0].Release()
		l, err := fourth.Await(t.Context())
		if err != nil || l.Conn != leases[0].Conn {
			t.Fatalf("the fourth command gets %v, %v; want the released connection", l, err)
		}
		for _, l := range append(leases, l) {
			l.Release()
		}
		synctest.Sleep(time.Hour)
		f.expectCounts(t, 1, 3)
	})
}

// TestSessionAtBackendLimit: INBOX comes first, and the other watcher knows why it waits. It gets its
// connection when the limit has gone.
func TestSessionAtBackendLimit(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 1 })
		c := logInMany(t, s, 2)
		work := c.startWatcher("Work")
		inbox := c.startWatcher("INBOX")
		synctest.Sleep(10 * time.Second)
		inbox.expect(t, scheduler.None)
		work.expect(t, scheduler.BackendLimit)
		c.mustRun()

		f.set(func() { f.most = 0 })
		synctest.Sleep(scheduler.MaxRefusalDelay + time.Second)
		inbox.expect(t, scheduler.None)
		work.expect(t, scheduler.None)
	})
}

// TestSessionYieldsToLogin: at the limit, the login of another password takes the connection that is
// missed least.
func TestSessionYieldsToLogin(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most, f.others = 2, []string{"phone"} })
		c := logInMany(t, s, 2)
		inbox, work := c.startWatcher("INBOX"), c.startWatcher("Work")
		logIn(t, s, password("phone")).expect("phone")
		synctest.Sleep(2 * time.Second)
		inbox.expect(t, scheduler.None)
		work.expect(t, scheduler.BackendLimit)
	})
}

// TestSessionOutlivesOutage: commands fail while the backend is down, and watchers wait for it.
func TestSessionOutlivesOutage(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.checkable = true })
		c := logIn(t, s, secret)
		f.set(func() { f.down = true })
		f.cut()
		if _, err := c.run(connpool.Need{}); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("a command in the outage: got %v, want the kind Unavailable", err)
		}
		inbox := c.startWatcher("INBOX")
		inbox.expect(t, scheduler.Unreachable)

		f.set(func() { f.down = false })
		synctest.Sleep(time.Minute)
		inbox.expect(t, scheduler.None)
		c.expectEnded(false)
		if lost := c.session().Lost(); lost != 1 {
			t.Errorf("%d connections count as lost, want 1", lost)
		}
	})
}

// TestSessionRepeatsOnNewConnection: the end of a connection may show only at its next command.
func TestSessionRepeatsOnNewConnection(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logIn(t, s, secret)
		f.cut()
		calls := 0
		err := c.session().Run(c.ctx, connpool.Need{}, func(c *imapclient.Conn) error {
			calls++
			return c.Do(t.Context(), &imapclient.Noop{})
		})
		if calls != 2 || err != nil {
			t.Errorf("%d calls and the error %v, want 2 calls and no error", calls, err)
		}
	})
}

// TestSessionEndsWithItsPassword: a changed password ends a session only when its connection has ended.
func TestSessionEndsWithItsPassword(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logInMany(t, s, 2)
		var ended atomic.Bool
		c.session().OnEnd(func() { ended.Store(true) })
		f.set(func() { f.password = "other" })
		c.startWatcher("INBOX")
		c.startWatcher("Work").expect(t, scheduler.Refused)
		synctest.Sleep(time.Hour)
		c.expect("secret")
		f.expectCounts(t, 1, 2)

		f.cut()
		if _, err := c.run(connpool.Need{}); !imapclient.LoginRefused(err) {
			t.Errorf("a command after the kick: got %v, want the refusal of the login", err)
		}
		synctest.Wait()
		c.expectEnded(true)
		if !ended.Load() {
			t.Error("the function of OnEnd was not called")
		}
	})
}

// TestSessionReplacesHungConnection: the pool waits for CheckTimeout, and for the new connection.
func TestSessionReplacesHungConnection(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logIn(t, s, secret)
		l := c.lease()
		defer l.Release()
		until, end := context.WithCancel(t.Context())
		answered := c.session().ExpectAnswer(l, until)
		defer answered()
		synctest.Sleep(time.Hour)
		end()
		synctest.Sleep(c.session().CheckTimeout() - time.Millisecond)
		f.expectCounts(t, 1, 1)
		synctest.Sleep(time.Second)
		f.expectCounts(t, 1, 2)
		if l.Err() == nil {
			t.Error("the hung connection is still open")
		}
	})
}

// TestSessionPin: a pinned connection stays beyond MaxIdle, and is replaced afterwards.
func TestSessionPin(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logInMany(t, s, 2)
		c.startWatcher("INBOX")
		l, err := c.session().Get(c.ctx, connpool.Need{Mailbox: "Other"})
		if err != nil {
			t.Fatal(err)
		}
		retire := c.session().Pin(l, func() { t.Error("the pinned connection has ended") })
		l.Release()
		synctest.Sleep(time.Hour)
		f.expectCounts(t, 2, 2)
		retire()
		synctest.Sleep(time.Second)
		f.expectCounts(t, 1, 2)
	})
}

// TestSessionEndTrust: the next login goes to the backend, and its connection replaces the old one.
func TestSessionEndTrust(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logIn(t, s, secret)
		c.session().EndTrust()
		logIn(t, s, secret)
		f.expectCounts(t, 1, 2)
	})
}

// TestSessionThrottled: after a throttled command, the user's next one waits.
func TestSessionThrottled(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logIn(t, s, secret)
		f.set(func() {
			for nc := range f.open {
				f.failing[nc] = "NO Request is throttled. Suggested Backoff Time: 2000 milliseconds"
			}
		})
		if _, err := c.run(connpool.Need{}); err == nil {
			t.Fatal("the command is not refused")
		}
		began := time.Now()
		c.lease().Release()
		if took := time.Since(began); took < 2*time.Second {
			t.Errorf("the next command waits for %v, want 2s", took)
		}
	})
}
