package connpool_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestIdleOnesAreClosed checks that idle connections are closed, unless they were used meanwhile.
func TestIdleOnesAreClosed(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		x, y := get(t, a.session, connpool.Need{}), get(t, a.session, connpool.Need{})
		x.Release()
		time.Sleep(3 * time.Minute)
		y.Release()
		time.Sleep(3 * time.Minute)
		if open, _ := f.count(); open != 1 {
			t.Errorf("%d connections, one has been idle for 6 minutes, one for 3", open)
		}
		time.Sleep(3 * time.Minute)
		if open, _ := f.count(); open != 0 {
			t.Errorf("%d connections", open)
		}
		get(t, a.session, connpool.Need{}).Release()
	})
}

// TestSpareOnesAreClosed checks that the pool always uses the same one of several suitable
// connections, so that the others expire.
func TestSpareOnesAreClosed(t *testing.T) {
	for _, name := range []string{"", "a"} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			a := mustLogin(t, s)
			defer a.Release()
			w := connpool.Need{Mailbox: name}
			x, y := get(t, a.session, w), get(t, a.session, w)
			for _, l := range []*connpool.Lease{x, y} {
				if name != "" {
					if err := l.Do(t.Context(), &imapclient.Select{Mailbox: name, ReadOnly: true}); err != nil {
						t.Fatal(err)
					}
				}
				l.Release()
				time.Sleep(time.Millisecond)
			}
			for range 6 {
				l := get(t, a.session, w)
				if l.Conn != y.Conn {
					t.Fatalf("%q: not the one that was used last", name)
				}
				l.Release()
				time.Sleep(time.Minute)
			}
			if open, _ := f.count(); open != 1 {
				t.Errorf("%q: %d connections", name, open)
			}
		})
	}
}

// TestDeadOnesAreFound checks that connections are checked after a long idle time, and that Run
// repeats its function on a new connection if the first one was dead.
func TestDeadOnesAreFound(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		time.Sleep(time.Minute)
		get(t, a.session, connpool.Need{}).Release()
		if f.noops != 1 {
			t.Errorf("%d checks", f.noops)
		}
		f.cut()
		time.Sleep(time.Minute)
		if l := get(t, a.session, connpool.Need{}); l.Used {
			t.Error("a dead connection was lent")
		} else {
			l.Release()
		}
		f.set(func() { f.sick = true })
		time.Sleep(time.Minute)
		if l := get(t, a.session, connpool.Need{}); l.Used {
			t.Error("a connection was lent that had failed its check")
		} else {
			l.Release()
		}
		synctest.Wait()
		if open, _ := f.count(); open != 1 {
			t.Errorf("%d connections after one had failed its check", open)
		}
		f.cut() // too recently for a check
		runs := 0
		work := func(c *imapclient.Conn) error { runs++; return c.Do(t.Context(), &imapclient.Unselect{}) }
		if err := a.session.Run(t.Context(), connpool.Need{}, work); err != nil || runs != 2 {
			t.Errorf("%v in %d runs", err, runs)
		}
	})
}

// TestClose checks that Close ends leased connections, and waiting calls of Get.
func TestClose(t *testing.T) {
	bubble(t, func(o *connpool.Options) { o.MaxConnections = 1 }, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		l := get(t, a.session, connpool.Need{})
		waited := make(chan error)
		go func() {
			_, err := a.session.Get(t.Context(), connpool.Need{})
			waited <- err
		}()
		synctest.Wait()
		s.Close()
		if err := <-waited; mailbox.KindOf(err) != mailbox.Unavailable {
			t.Error(err)
		}
		if l.Err() == nil {
			t.Error("a leased connection still works")
		}
		l.Release()
		a.Release()
		if _, err := s.Login(t.Context(), "ada", secret); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Error(err)
		}
		if open, _ := f.count(); open != 0 {
			t.Errorf("%d connections", open)
		}
	})
}

// TestStatsOfConnections checks that Stats counts connections that are in use, idle and broken.
func TestStatsOfConnections(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		expect := func(want mailstore.UpstreamStats) {
			t.Helper()
			if got := s.Stats(); got != want {
				t.Errorf("%+v\nwant %+v", got, want)
			}
		}
		a := mustLogin(t, s)
		defer a.Release()
		x, y := get(t, a.session, connpool.Need{}), getWatcher(t, a.session)
		expect(mailstore.UpstreamStats{Working: 1, Watching: 1, Opened: 2})
		f.cut()
		if err := x.Do(t.Context(), &imapclient.Noop{}); err == nil {
			t.Error("a connection that was cut works")
		}
		x.Release()
		y.Release()
		expect(mailstore.UpstreamStats{Idle: 1, Opened: 2, Broken: 1})
	})
}
