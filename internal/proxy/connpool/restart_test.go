package connpool_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestLoginsAfterRestart: as soon as the server is back, new logins succeed. They wait neither for
// the back-off, nor for the logins of idle clients, nor for a slow first login.
func TestLoginsAfterRestart(t *testing.T) {
	const idleClients = 500
	for _, c := range []struct{ outage, penalty, loginWork time.Duration }{
		{outage: 2 * time.Second},
		{outage: time.Minute},
		{outage: time.Minute, penalty: 2 * time.Second},
		{outage: 2 * time.Second, loginWork: 20 * time.Millisecond}, // slower than LoginInterval
	} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.checkable = true })
			for i := range idleClients {
				logInAs(t, s, fmt.Sprint("idle", i), secret)
			}
			f.set(func() { f.down = true })
			f.cut()
			synctest.Sleep(c.outage)
			f.set(func() { f.down, f.penalty, f.loginWork = false, c.penalty, c.loginWork })

			var logins sync.WaitGroup
			for i := range 100 {
				logins.Go(func() {
					began := time.Now()
					a, err := s.Login(t.Context(), fmt.Sprint("new", i), secret)
					if err != nil {
						t.Errorf("%+v: login %d: %v", c, i, err)
						return
					}
					defer a.Release()
					if took := time.Since(began); took > c.penalty+c.loginWork+time.Second {
						t.Errorf("%+v: login %d takes %v", c, i, took)
					}
				})
				synctest.Sleep(100 * time.Millisecond)
			}
			logins.Wait()
			synctest.Sleep(idleClients * c.penalty / 25) // so many log in at a time
			synctest.Sleep(idleClients * c.loginWork)
			if open, _ := f.count(); open != idleClients {
				t.Errorf("%+v: %d idle clients have a connection again", c, open)
			}
		})
	}
}

// TestLoginsDuringOutage: however many clients try, the server gets one attempt in BackoffMin, and
// they are refused soon.
func TestLoginsDuringOutage(t *testing.T) {
	const outage = time.Minute
	backoffMin := connpool.DefaultOptions(nil).BackoffMin
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.down = true })
		var logins sync.WaitGroup
		for end := time.Now().Add(outage); time.Now().Before(end); synctest.Sleep(10 * time.Millisecond) {
			logins.Go(func() {
				began := time.Now()
				_, err := s.Login(t.Context(), "ada", secret)
				if took := time.Since(began); mailbox.KindOf(err) != mailbox.Unavailable || took > backoffMin {
					t.Errorf("%v after %v", err, took)
				}
			})
		}
		logins.Wait()
		const slack = 3 // the first pause is shorter, and both ends of the outage have an attempt
		if n := len(f.dials); n > int(outage/backoffMin)+slack {
			t.Errorf("%d attempts in %v", n, outage)
		}
	})
}

// TestFailedLoginsLeaveNothing: at whichever step the logins of idle clients fail, they free their slots
// and connections, so that they do not delay the logins after the fault.
func TestFailedLoginsLeaveNothing(t *testing.T) {
	for name, fault := range map[string]func(*backend){
		"connection": func(f *backend) { f.down = true },
		"greeting":   func(f *backend) { f.noGreeting = true },
		"password":   func(f *backend) { f.password = "another" },
		"limit":      func(f *backend) { f.most = 1 },
		"prepare":    func(f *backend) { f.sick = true },
	} {
		t.Run(name, func(t *testing.T) {
			prepare := func(o *connpool.Options) {
				o.Prepare = func(ctx context.Context, c *imapclient.Conn) error { return c.Do(ctx, &imapclient.Noop{}) }
			}
			bubble(t, prepare, func(t *testing.T, f *backend, s *connpool.Server) {
				f.set(func() { f.checkable = true })
				for i := range 10 {
					logInAs(t, s, fmt.Sprint("idle", i), secret)
				}
				f.set(func() { fault(f) })
				f.cut()
				synctest.Sleep(3 * time.Second) // bubble checks the rest
			})
		})
	}
}

// TestNoLoginsForClientsThatHaveLeft: they also leave their turns to the others.
func TestNoLoginsForClientsThatHaveLeft(t *testing.T) {
	const interval = 2 * time.Second
	slow := func(o *connpool.Options) {
		o.LoginInterval = interval
		o.LoginBurst = 1
	}
	bubble(t, slow, func(t *testing.T, f *backend, s *connpool.Server) {
		logInAs(t, s, "first", secret)
		began := time.Now()
		gone := admission.WithClient(t.Context(), func() bool { return true })
		var logins sync.WaitGroup
		defer logins.Wait()
		for i := range 3 {
			logins.Go(func() {
				_, err := s.Login(gone, fmt.Sprint("gone", i), secret)
				if mailbox.KindOf(err) != mailbox.Unavailable {
					t.Errorf("a client that has left: %v", err)
				}
			})
		}
		synctest.Sleep(time.Millisecond)
		a, err := s.Login(admission.WithClient(t.Context(), func() bool { return false }), "patient", secret)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Release()
		if open, _ := f.count(); open != 2 || time.Since(began) >= 2*interval {
			t.Errorf("%d connections after %v", open, time.Since(began))
		}
	})
}
