package connpool_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/mailbox"
)

// watch leases a watcher's connection, and releases it when it is preempted or the test ends.
func watch(t *testing.T, ctx context.Context, s connpool.Session, optional bool) (*connpool.Lease, error) {
	kind := scheduler.WatchInbox
	if optional {
		kind = scheduler.Watch
	}
	l, err := tryWatch(ctx, s, kind)
	if err != nil {
		return nil, err
	}
	go func() {
		select {
		case <-l.Preempted():
		case <-t.Context().Done():
		}
		l.Release()
	}()
	return l, nil
}

// watchAll takes one main watcher and as many optional ones as the pool grants.
func watchAll(t *testing.T, ctx context.Context, s connpool.Session) (leases []*connpool.Lease) {
	t.Helper()
	for {
		l, err := watch(t, ctx, s, len(leases) > 0)
		if errors.Is(err, errDegraded) {
			return leases
		}
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, l)
	}
}

func preempted(l *connpool.Lease) bool {
	select {
	case <-l.Preempted():
		return true
	default:
		return false
	}
}

// TestCommandPreemptsWatcher: when watchers have all connections, a command gets one without a
// login. The main watcher loses its connection last.
func TestCommandPreemptsWatcher(t *testing.T) {
	for _, limit := range []int{1, 2, 4, 10} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.most = limit })
			c := logIn(t, s, secret)
			watchers := watchAll(t, c.ctx, c.session())
			if len(watchers) != limit {
				t.Fatalf("%d watchers at a limit of %d", len(watchers), limit)
			}
			_, logins := f.count()
			began := time.Now()
			c.mustRun()
			if _, now := f.count(); now != logins || time.Since(began) > 0 {
				t.Errorf("limit %d: the command has needed %d logins and %v", limit, now-logins, time.Since(began))
			}
			for i, l := range watchers {
				if preempted(l) != (i == limit-1) {
					t.Errorf("limit %d: watcher %d is preempted: %t", limit, i, preempted(l))
				}
			}
			synctest.Sleep(time.Minute / 2)
			c.mustRun()
			if _, err := watch(t, c.ctx, c.session(), false); err != nil {
				t.Errorf("limit %d: the main watcher does not get the idle connection: %v", limit, err)
			}
		})
	}
}

// TestSlowCommandsRefuseNobody: at the limit, a command waits for another one, however long that takes.
func TestSlowCommandsRefuseNobody(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 1 })
		c := logIn(t, s, secret)
		first := get(t, c.session(), connpool.Need{})
		time.AfterFunc(10*time.Minute, first.Release)
		second := get(t, c.session(), connpool.Need{})
		defer second.Release()
		if second.Conn != first.Conn {
			t.Error("the second command has not waited for the first one")
		}
	})
}

// TestLoginAtLimitOfTwo: one client may occupy both connections, and a second client is admitted,
// with the same password or another one. Both work, and neither is ended.
func TestLoginAtLimitOfTwo(t *testing.T) {
	for _, second := range []string{"secret", "phone"} {
		bubble(t, func(o *connpool.Options) { o.Trust = 0 }, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.most, f.others = 2, []string{"phone"} })
			first := logIn(t, s, secret)
			watchAll(t, first.ctx, first.session())
			other := logIn(t, s, password(second))
			for range 3 {
				first.expect("secret")
				other.expect(second)
				if _, err := watch(t, first.ctx, first.session(), false); err != nil {
					t.Errorf("%s: no watcher: %v", second, err)
				}
				synctest.Sleep(time.Minute)
			}
			first.expectEnded(false)
			other.expectEnded(false)
		})
	}
}

// TestLimitIsTestedAgain: a limit is logged once, and is forgotten within seconds.
func TestLimitIsTestedAgain(t *testing.T) {
	var log lines
	bubble(t, func(o *connpool.Options) { o.Log = zerolog.New(&log) }, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 3 })
		c := logIn(t, s, secret)
		for range 3 {
			synctest.Sleep(time.Minute)
			watchAll(t, c.ctx, c.session())
		}
		if text := log.take(); !strings.Contains(text, "backend limits the connections of a user") || strings.Count(text, "\n") != 1 {
			t.Errorf("the log has these lines, want one about the limit: %s", text)
		}
		f.set(func() { f.most = 0 })
		if _, err := watch(t, c.ctx, c.session(), true); err == nil {
			t.Error("the limit does not count")
		}
		synctest.Sleep(5 * time.Second)
		if n := len(watchAll(t, c.ctx, c.session())); n != connpool.DefaultOptions(nil).MaxWatchers-3 {
			t.Errorf("%d more watchers when there is room", n)
		}
	})
}

// TestRestartIsNoLimit: a dying server hangs up on a new connection while old ones are still open.
func TestRestartIsNoLimit(t *testing.T) {
	var log lines
	bubble(t, func(o *connpool.Options) { o.Log = zerolog.New(&log) }, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.checkable, f.perAddress = true, 1 })
		c := logIn(t, s, secret)
		if _, err := s.Connect(t.Context(), "bob", secret); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Fatal(err)
		}
		f.cut()
		f.set(func() { f.perAddress = 0 })
		if n := len(watchAll(t, c.ctx, c.session())); n != connpool.DefaultOptions(nil).MaxWatchers {
			t.Errorf("%d watchers after the restart", n)
		}
		if text := log.take(); text != "" {
			t.Errorf("the log has: %s", text)
		}
	})
}

// TestMoreUsersThanConnections: at the limit of an address, users take turns. The connections that
// are only kept do not push each other out.
func TestMoreUsersThanConnections(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.perAddress = 2 })
		var clients []*client
		for i := range 4 {
			clients = append(clients, logInAs(t, s, fmt.Sprint("user", i), secret))
		}
		for _, c := range clients {
			c.mustRun()
		}
		_, logins := f.count()
		synctest.Sleep(time.Minute)
		if _, now := f.count(); now != logins {
			t.Errorf("%d logins without a command", now-logins)
		}
		for _, c := range clients {
			c.expectEnded(false)
		}
	})
}

// TestRoomFromAnotherNode: a node gives up a spare connection for a login at another node, but not
// the last one of a client.
func TestRoomFromAnotherNode(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 2 })
		here := logIn(t, s, secret)
		watchers := watchAll(t, here.ctx, here.session())
		o := f.options()
		o.MakeRoom = func(context.Context, string) bool { return here.account.MakeRoom() }
		otherNode := connpool.New(o)
		defer otherNode.Close()
		logIn(t, otherNode, secret).mustRun()
		if preempted(watchers[0]) || here.account.MakeRoom() {
			t.Error("the node has given up its last connection")
		}
	})
}

// TestLoginWaitsForACommand: if commands use all connections, a login gets the room of the first
// one that is no download, here or at another node.
func TestLoginWaitsForACommand(t *testing.T) {
	for _, elsewhere := range []bool{false, true} {
		bubble(t, func(o *connpool.Options) { o.Trust = 0 }, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.most = 2 })
			busy := logInMany(t, s, 2)
			download := busy.lease()
			defer download.Release()
			synctest.Sleep(100 * time.Millisecond) // the command that has run longest counts as the download
			command := get(t, busy.session(), connpool.Need{})
			time.AfterFunc(time.Second, func() {
				if command.Err() != nil {
					t.Error("a command was cut off")
				}
				command.Release()
			})
			if elsewhere {
				o := f.options()
				o.MakeRoom = func(context.Context, string) bool { return busy.account.MakeRoom() }
				s = connpool.New(o)
				defer s.Close()
			}
			logIn(t, s, secret).mustRun()
			if download.Err() != nil {
				t.Error("the download was cut off")
			}
		})
	}
}

// TestOptionalWatcherYieldsFirst: the main watcher keeps its connection, even if it is the newer
// one.
func TestOptionalWatcherYieldsFirst(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 2 })
		c := logIn(t, s, secret)
		optional, _ := watch(t, c.ctx, c.session(), true)
		main, _ := watch(t, c.ctx, c.session(), false)
		c.mustRun()
		if !preempted(optional) || preempted(main) {
			t.Error("the command has preempted the main watcher")
		}
	})
}

// TestWatcherReturnsAfterTheCommand: a preempted watcher that asks again at once gets the
// connection back, but only after the command.
func TestWatcherReturnsAfterTheCommand(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 1 })
		c := logIn(t, s, secret)
		first := getWatcher(t, c.session())
		returned := make(chan *connpool.Lease)
		go func() {
			<-first.Preempted()
			first.Release()
			again, err := tryWatch(c.ctx, c.session(), scheduler.WatchInbox)
			if err != nil {
				t.Error(err)
			}
			returned <- again
		}()
		command := get(t, c.session(), connpool.Need{})
		synctest.Sleep(50 * time.Millisecond)
		command.Release()
		if again := <-returned; again != nil {
			defer again.Release()
			if command.Conn != first.Conn || again.Conn != first.Conn {
				t.Error("the connection was replaced")
			}
		}
	})
}

// TestNewPasswordAtTheLimit: a login for which there is room closes no connection of another client.
func TestNewPasswordAtTheLimit(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most, f.others = 2, []string{"phone"} })
		laptop := logIn(t, s, secret)
		watcher, _ := watch(t, laptop.ctx, laptop.session(), false)
		logIn(t, s, password("phone"))
		if preempted(watcher) {
			t.Error("the watcher has lost its connection")
		}
	})
}

// TestLoginWaitsForDialOfOtherNode: the only room is taken by another node's dial, which is a spare
// connection a moment later.
func TestLoginWaitsForDialOfOtherNode(t *testing.T) {
	var closeSpare func() bool
	makeRoom := func(o *connpool.Options) {
		o.MakeRoom = func(context.Context, string) bool { return closeSpare() }
	}
	bubble(t, makeRoom, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 1 })
		otherNode := connpool.New(f.options())
		defer otherNode.Close()
		spare, err := otherNode.Connect(t.Context(), "ada", secret)
		if err != nil {
			t.Fatal(err)
		}
		dialEnds := time.Now().Add(30 * time.Millisecond)
		closeSpare = func() bool {
			if time.Now().Before(dialEnds) {
				return false
			}
			spare.Close()
			return true
		}
		logIn(t, s, secret).mustRun()
	})
}

// TestLoginAtLimitIsRefusedSoon: if no node has a connection to close, the client learns that without
// waiting for login_wait.
func TestLoginAtLimitIsRefusedSoon(t *testing.T) {
	noRoom := func(o *connpool.Options) {
		o.MakeRoom = func(context.Context, string) bool { return false }
	}
	bubble(t, noRoom, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 1 })
		direct := connpool.New(f.options())
		defer direct.Close()
		c, err := direct.Connect(t.Context(), "ada", secret)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		began := time.Now()
		if _, err := s.Login(t.Context(), "ada", secret); err == nil {
			t.Fatal("the login beyond the limit is accepted")
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the refusal took %v, want at most a second", took)
		}
	})
}
