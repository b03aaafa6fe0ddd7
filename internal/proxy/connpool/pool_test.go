package connpool_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestLoginAsksTheServer checks right and wrong passwords, and how long an accepted one is trusted.
func TestLoginAsksTheServer(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		if _, err := s.Login(t.Context(), "ada", password("wrong")); !imapclient.LoginRefused(err) {
			t.Fatalf("wrong password: %v", err)
		}
		if open, _ := f.count(); open != 0 {
			t.Errorf("%d connections after a refusal", open)
		}
		a := mustLogin(t, s)
		mustLogin(t, s)
		if _, n := f.count(); n != 2 {
			t.Errorf("%d logins, want 2: the server is not asked again about the right password", n)
		}
		if _, err := s.Login(t.Context(), "ada", password("wrong")); !imapclient.LoginRefused(err) {
			t.Errorf("wrong password beside a right one: %v", err)
		}
		time.Sleep(connpool.DefaultOptions(nil).Trust)
		mustLogin(t, s)
		if _, n := f.count(); n != 4 {
			t.Errorf("%d logins, want 4: the server is asked again after Trust", n)
		}
		for i := range 3 {
			if !s.IsHeld("ada") {
				t.Fatalf("the account is not held after %d releases", i)
			}
			a.Release()
		}
		if s.IsHeld("ada") {
			t.Error("ada is held after all releases")
		}
	})
}

// TestReleaseForgets checks that the last Release closes the connections and forgets the password.
func TestReleaseForgets(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		l := get(t, a.session, connpool.Need{})
		a.Release()
		if _, err := a.session.Get(t.Context(), connpool.Need{}); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("a connection of a released account: %v", err)
		}
		if a.HasPassword() {
			t.Error("the password is kept")
		}
		if s.IsHeld("ada") {
			t.Error("ada is still held")
		}
		if err := l.Do(t.Context(), &imapclient.Noop{}); err != nil {
			t.Errorf("work in progress: %v", err)
		}
		l.Release()
		if open, _ := f.count(); open != 0 {
			t.Errorf("%d connections are open", open)
		}
	})
}

// TestBound checks that there are never more connections than allowed. Waiting callers are served
// in turn, and callers that give up leave no connection reserved.
func TestBound(t *testing.T) {
	bubble(t, func(o *connpool.Options) { o.MaxConnections = 2 }, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		first, second := get(t, a.session, connpool.Need{}), get(t, a.session, connpool.Need{})
		var order []int
		var mu sync.Mutex
		var all sync.WaitGroup
		for i := range 5 {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if i == 2 {
				time.AfterFunc(time.Minute, cancel)
			}
			all.Go(func() {
				l, err := a.session.Get(ctx, connpool.Need{})
				if i == 2 {
					if !errors.Is(err, context.Canceled) {
						t.Errorf("waiter %d: %v", i, err)
					}
					return
				}
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				order = append(order, i)
				mu.Unlock()
				if open, _ := f.count(); open > 2 {
					t.Errorf("%d connections", open)
				}
				time.Sleep(time.Second)
				l.Release()
			})
			synctest.Wait() // one after the other
		}
		time.Sleep(2 * time.Minute)
		first.Release()
		second.Conn.Close() // a dead connection makes room too
		second.Release()
		second.Release()
		all.Wait()
		slices.Sort(order[:2])
		slices.Sort(order[2:])
		if fmt.Sprint(order) != "[0 1 3 4]" {
			t.Errorf("served in the order %v", order)
		}
		if open, _ := f.count(); open > 2 {
			t.Errorf("%d connections", open)
		}
	})
}

// TestImpatientAtTheLastMoment checks that a connection is not lost if its caller gives up at the
// moment of receiving it.
func TestImpatientAtTheLastMoment(t *testing.T) {
	bubble(t, func(o *connpool.Options) { o.MaxConnections = 1 }, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		for range 40 {
			l := get(t, a.session, connpool.Need{})
			ctx, cancel := context.WithCancel(t.Context())
			got := make(chan *connpool.Lease, 1)
			go func() {
				l, _ := a.session.Get(ctx, connpool.Need{})
				got <- l
			}()
			synctest.Wait()
			cancel()
			l.Release()
			if l := <-got; l != nil {
				l.Release()
			}
		}
		get(t, a.session, connpool.Need{}).Release()
	})
}

// TestAffinity checks that the connection with the wanted mailbox selected is preferred, then one
// without a selected mailbox.
func TestAffinity(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		var leases []*connpool.Lease
		for _, name := range []string{"a", "b", ""} {
			l := get(t, a.session, connpool.Need{})
			if name != "" {
				if err := l.Do(t.Context(), &imapclient.Select{Mailbox: name, ReadOnly: true}); err != nil {
					t.Fatal(err)
				}
			}
			leases = append(leases, l)
		}
		for _, l := range leases {
			l.Release()
		}
		for _, c := range []struct {
			want connpool.Need
			got  *imapclient.Conn
		}{
			{connpool.Need{Mailbox: "b"}, leases[1].Conn},
			{connpool.Need{Mailbox: "a", Near: "a"}, leases[0].Conn},
			{connpool.Need{Mailbox: "c"}, leases[2].Conn},
			{connpool.Need{}, leases[2].Conn},
		} {
			l := get(t, a.session, c.want)
			if l.Conn != c.got || !l.Used {
				t.Errorf("%+v got the connection of %+v", c.want, l.Selected())
			}
			l.Release()
		}
		if _, n := f.count(); n != 3 {
			t.Errorf("%d logins", n)
		}
	})
}

// TestWatchersCountByThemselves checks that watchers do not count towards MaxConnections.
func TestWatchersCountByThemselves(t *testing.T) {
	bubble(t, func(o *connpool.Options) { o.MaxConnections, o.MaxWatchers = 1, 2 }, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		work := get(t, a.session, connpool.Need{})
		w1, w2 := getWatcher(t, a.session), getWatcher(t, a.session)
		if _, err := tryWatch(t.Context(), a.session, scheduler.WatchInbox); !errors.Is(err, errDegraded) {
			t.Errorf("a third watcher: %v", err)
		}
		w1.Release()
		getWatcher(t, a.session).Release()
		w2.Release()
		work.Release()
		if open, _ := f.count(); open != 1 {
			t.Errorf("%d connections", open)
		}
	})
}

// TestPasswordChanged checks that an old password is not tried again and again.
func TestPasswordChanged(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		f.set(func() { f.password = "other" })
		f.cut()
		time.Sleep(time.Hour)
		for range 5 {
			if _, err := a.session.Get(t.Context(), connpool.Need{}); !imapclient.LoginRefused(err) {
				t.Errorf("old password: %v", err)
			}
		}
		if _, n := f.count(); n != 2 {
			t.Errorf("%d logins", n)
		}
		if _, err := s.Login(t.Context(), "ada", secret); !imapclient.LoginRefused(err) {
			t.Errorf("old password of a client: %v", err)
		}
		b := mustLoginWith(t, s, password("other"))
		defer b.Release()
		get(t, b.session, connpool.Need{}).Release()
		if _, err := a.session.Get(t.Context(), connpool.Need{}); !imapclient.LoginRefused(err) {
			t.Errorf("old password after a login with the new one: %v", err)
		}
	})
}

// TestPrepare checks that a failure after the login counts neither as a wrong password nor as an
// outage.
func TestPrepare(t *testing.T) {
	var fails error
	bubble(t, func(o *connpool.Options) {
		o.Trust = 0
		o.Prepare = func(context.Context, *imapclient.Conn) error { return fails }
	}, func(t *testing.T, f *backend, s *connpool.Server) {
		mustLogin(t, s).Release()
		fails = &imapclient.StatusError{Command: "ENABLE", Type: "NO"}
		if _, err := s.Login(t.Context(), "ada", secret); imapclient.LoginRefused(err) || mailbox.KindOf(err) != mailbox.Unavailable {
			t.Error(err)
		}
		if open, _ := f.count(); open != 0 {
			t.Errorf("%d connections", open)
		}
		fails = nil
		mustLogin(t, s).Release()
	})
}
