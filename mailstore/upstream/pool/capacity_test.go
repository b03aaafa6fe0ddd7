package pool_test

import (
	"fmt"
	"testing"
	"time"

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
