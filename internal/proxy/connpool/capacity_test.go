package connpool_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestFullServer: as many users as the server has processes log in, watch and run commands, whether
// it queues, delays or refuses further connections.
func TestFullServer(t *testing.T) {
	const capacity = 6
	for whenFull, maxWait := range map[string]time.Duration{"": time.Second, "refuse": time.Second, "delay": 6 * time.Second} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.capacity, f.whenFull = capacity, whenFull })
			var clients []*client
			for i := range capacity {
				began := time.Now()
				c := logInAs(t, s, fmt.Sprint("user", i), secret)
				if took := time.Since(began); took > maxWait {
					t.Errorf("%q: login %d takes %v", whenFull, i, took)
				}
				if _, err := watch(t, c.ctx, c.session(), false); err != nil {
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

// TestUnusedConnectionWatches: at the limit, the connection for commands watches a mailbox while no
// command needs it.
func TestUnusedConnectionWatches(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 2 })
		c := logIn(t, s, secret)
		watchAll(t, c.ctx, c.session())
		c.mustRun()
		synctest.Sleep(3 * time.Second)
		if _, err := watch(t, c.ctx, c.session(), true); err != nil {
			t.Error(err)
		}
	})
}

// TestNewClientAvoidsHangingConnection: a new login helps against a server process that hangs.
func TestNewClientAvoidsHangingConnection(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		logIn(t, s, secret)
		f.set(func() {
			for nc := range f.open {
				f.mute = nc
			}
		})
		synctest.Sleep(2 * time.Second)
		c := logIn(t, s, secret)
		if err := runOnce(c.ctx, c.session(), &imapclient.Unselect{}); err != nil {
			t.Error(err)
		}
	})
}

// TestServerFillsUnseen: if the server hangs up on a delayed further connection, the command uses
// the one that it has.
func TestServerFillsUnseen(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.capacity, f.whenFull = 1, "delay" })
		c := logIn(t, s, secret)
		if _, err := watch(t, c.ctx, c.session(), false); err != nil {
			t.Fatal(err)
		}
		c.mustRun()
	})
}

// TestFullServerAfterWrongPassword: wrong passwords, which a public server gets all the time, do not
// hide that it is full.
func TestFullServerAfterWrongPassword(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		failLogin(t, s)
		first := logInMany(t, s, 2)
		openSpare(t, first)
		f.set(func() { f.capacity, f.whenFull = 2, "delay" })
		logInAs(t, s, "bob", secret)

		f.set(func() { f.capacity = 3 })
		openSpare(t, first)
		began := time.Now()
		logInAs(t, s, "carol", secret)
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the second login at the full server takes %v", took)
		}
	})
}

func failLogin(t *testing.T, s *connpool.Server) {
	t.Helper()
	if _, err := s.Login(t.Context(), "bob", password("wrong")); !imapclient.LoginRefused(err) {
		t.Fatalf("wrong password: %v", err)
	}
}

// openSpare leaves the account of c with two idle connections.
func openSpare(t *testing.T, c *client) {
	t.Helper()
	first := get(t, c.session(), connpool.Need{})
	second := get(t, c.session(), connpool.Need{})
	first.Release()
	second.Release()
}

// TestWatchersYieldToOtherUsers: one user's watchers fill the server, and another user logs in.
func TestWatchersYieldToOtherUsers(t *testing.T) {
	const capacity = 4
	for whenFull, maxWait := range map[string]time.Duration{"": 3 * time.Second, "delay": 11 * time.Second} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.capacity, f.whenFull, f.greeting = capacity, whenFull, "Dovecot ready." })
			c := logIn(t, s, secret)
			for i := range capacity {
				if _, err := watch(t, c.ctx, c.session(), i > 0); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			logInAs(t, s, "bob", secret)
			if took := time.Since(began); took > maxWait {
				t.Errorf("%q: the login takes %v", whenFull, took)
			}
			c.mustRun()
			c.expectEnded(false)
		})
	}
}
