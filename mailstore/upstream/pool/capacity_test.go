package pool_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// TestFullServer: as many users as the server has processes log in, watch and run commands, whether
// it queues, delays or refuses further connections.
func TestFullServer(t *testing.T) {
	const capacity = 6
	for whenFull, maxWait := range map[string]time.Duration{"": time.Second, "refuse": time.Second, "delay": 3 * time.Second} {
		bubble(t, nil, func(t *testing.T, f *backend, s *pool.Server) {
			f.set(func() { f.capacity, f.whenFull = capacity, whenFull })
			var clients []*client
			for i := range capacity {
				began := time.Now()
				c := logInAs(t, s, fmt.Sprint("user", i), secret)
				if took := time.Since(began); took > maxWait {
					t.Errorf("%q: login %d takes %v", whenFull, i, took)
				}
				if _, err := watch(t, c.ctx, c.account, false); err != nil {
					t.Fatal(err)
				}
				c.mustRun()
				clients = append(clients, c)
			}
			for _, c := range clients {
				c.mustRun()
				c.expectEnded(false)
			}
			if s.Stats().Down {
				t.Error("the server counts as down")
			}
		})
	}
}

// TestLoginTakesWatcherOfFullServer: a queued login also gets the room of another user's second
// watcher.
func TestLoginTakesWatcherOfFullServer(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *pool.Server) {
		f.set(func() { f.capacity = 2 })
		first := logIn(t, s, secret)
		watchers := watchAll(t, first.ctx, first.account)
		logInAs(t, s, "bob", secret)
		if len(watchers) != 2 || preempted(watchers[0]) {
			t.Errorf("%d watchers, or the main one was closed", len(watchers))
		}
	})
}

// TestUnusedConnectionWatches: at the limit, the connection for commands watches a mailbox while no
// command needs it.
func TestUnusedConnectionWatches(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *pool.Server) {
		f.set(func() { f.most = 2 })
		c := logIn(t, s, secret)
		watchAll(t, c.ctx, c.account)
		c.mustRun()
		later(3 * time.Second)
		if !c.account.CanWatch() {
			t.Error("CanWatch is false")
		}
		if _, err := watch(t, c.ctx, c.account, true); err != nil {
			t.Error(err)
		}
	})
}

// TestNewClientAvoidsHangingConnection: a new login helps against a server process that hangs.
func TestNewClientAvoidsHangingConnection(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *pool.Server) {
		logIn(t, s, secret)
		f.set(func() {
			for nc := range f.open {
				f.mute = nc
			}
		})
		later(2 * time.Second)
		c := logIn(t, s, secret)
		if err := c.account.Run(c.ctx, pool.Want{}, false, func(c *conn.Conn) error { return c.Do(t.Context(), &conn.Unselect{}) }); err != nil {
			t.Error(err)
		}
	})
}

// TestServerFillsUnseen: if the server hangs up on a delayed further connection, the command uses
// the one that it has.
func TestServerFillsUnseen(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *pool.Server) {
		f.set(func() { f.capacity, f.whenFull = 1, "delay" })
		c := logIn(t, s, secret)
		if _, err := watch(t, c.ctx, c.account, false); err != nil {
			t.Fatal(err)
		}
		c.mustRun()
	})
}

// TestPenaltyIsNoFullServer: logins that are slow after a wrong password do not show a full server.
// Without the wrong password they do.
func TestPenaltyIsNoFullServer(t *testing.T) {
	for _, wrongPassword := range []bool{true, false} {
		var log lines
		bubble(t, func(o *pool.Options) { o.Log = zerolog.New(&log) }, func(t *testing.T, f *backend, s *pool.Server) {
			if wrongPassword {
				failLogin(t, s)
			}
			f.set(func() { f.penalty = 4 * time.Second })
			logInAs(t, s, "bob", secret)
			f.set(func() { f.penalty = 0 })
			openSpare(t, logIn(t, s, secret))

			f.set(func() { f.penalty = 4 * time.Second })
			logInAs(t, s, "carol", secret)
			if text := log.take(); strings.Contains(text, "no room") == wrongPassword {
				t.Errorf("wrong password: %v, log: %q", wrongPassword, text)
			}
		})
	}
}

// TestFullServerAfterWrongPassword: wrong passwords, which a public server gets all the time, do not
// hide that it is full.
func TestFullServerAfterWrongPassword(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *pool.Server) {
		failLogin(t, s)
		first := logIn(t, s, secret)
		openSpare(t, first)
		f.set(func() { f.capacity, f.whenFull = 2, "delay" })
		logInAs(t, s, "bob", secret)

		f.set(func() { f.capacity = 3 })
		openSpare(t, first)
		began := time.Now()
		logInAs(t, s, "carol", secret)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the second login at the full server takes %v", took)
		}
	})
}

func failLogin(t *testing.T, s *pool.Server) {
	t.Helper()
	if _, err := s.Login(t.Context(), "bob", password("wrong")); !conn.LoginRefused(err) {
		t.Fatalf("wrong password: %v", err)
	}
}

// openSpare leaves the account of c with two idle connections.
func openSpare(t *testing.T, c *client) {
	t.Helper()
	first := get(t, c.account, pool.Want{})
	second := get(t, c.account, pool.Want{})
	first.Release()
	second.Release()
}
