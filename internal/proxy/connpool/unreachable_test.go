package connpool_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/deadaddresses"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// failingWith makes a backend that is down fail with the error of a system call.
func failingWith(errno syscall.Errno) func(*connpool.Options) {
	return func(o *connpool.Options) {
		connect := o.Dialer.Connect
		o.Dialer.Addresses = new(deadaddresses.Addresses)
		o.Dialer.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := connect(ctx, network, address)
			if err != nil {
				return nil, &net.OpError{Op: "dial", Err: errno}
			}
			return nc, nil
		}
	}
}

// TestKindsOfFailure tries two logins, of which the second one meets the back-off.
func TestKindsOfFailure(t *testing.T) {
	for name, c := range map[string]struct {
		change        func(f *backend)
		errno         syscall.Errno
		cannotConnect bool
		refusesTCP    bool
	}{
		"refused":      {func(f *backend) { f.down = true }, syscall.ECONNREFUSED, true, true},
		"no route":     {func(f *backend) { f.down = true }, syscall.EHOSTUNREACH, true, true},
		"no greeting":  {change: func(f *backend) { f.noGreeting = true }, cannotConnect: true},
		"out of files": {change: func(f *backend) { f.down = true }, errno: syscall.EMFILE},
		"login hangs":  {change: func(f *backend) { f.silent = true }},
		"hang-up":      {change: func(f *backend) { f.broken = []string{"ada"} }},
		"deferred":     {change: func(f *backend) { f.password, f.refusal = "", "NO [UNAVAILABLE] later" }},
		"throttled":    {change: func(f *backend) { f.password, f.refusal = "", "NO Request is throttled" }},
	} {
		t.Run(name, func(t *testing.T) {
			change := func(o *connpool.Options) {
				failingWith(c.errno)(o)
				o.BackoffMin, o.BackoffMax = time.Minute, time.Minute
			}
			bubble(t, change, func(t *testing.T, f *backend, s *connpool.Server) {
				f.set(func() { c.change(f) })
				for range 2 {
					_, err := s.Login(t.Context(), "ada", secret)
					_, cannotConnect := errors.AsType[mailstore.ConnectError](err)
					if err == nil || cannotConnect != c.cannotConnect {
						t.Errorf("%v is a ConnectError: %t", err, cannotConnect)
					}
				}
				if got := s.RefusesTCP(); got != c.refusesTCP {
					t.Errorf("RefusesTCP is %t", got)
				}
			})
		})
	}
}

// TestRetryTCP: new clients try a server as often as their logins would, and a login may follow at once.
func TestRetryTCP(t *testing.T) {
	attemptsOf := func(try func(*connpool.Server)) (attempts int) {
		bubble(t, failingWith(syscall.ECONNREFUSED), func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.down = true })
			_, _ = s.Login(t.Context(), "ada", secret)
			for range 1000 {
				go try(s)
				synctest.Sleep(10 * time.Millisecond)
			}
			synctest.Sleep(time.Minute)
			attempts = len(f.dials)

			f.set(func() { f.down = false })
			began := time.Now()
			s.RetryTCP(t.Context())
			if s.RefusesTCP() {
				t.Error("the server's return is not noticed")
			}
			mustLogin(t, s).Release()
			if waited := time.Since(began); waited > 0 {
				t.Errorf("the login has waited for %v", waited)
			}
		})
		return attempts
	}
	byLogins := attemptsOf(func(s *connpool.Server) { _, _ = s.Login(context.Background(), "ada", secret) })
	byRetries := attemptsOf(func(s *connpool.Server) { s.RetryTCP(context.Background()) })
	const jitter = 10
	if byRetries > byLogins+jitter || byRetries < byLogins-jitter {
		t.Errorf("got %d attempts, but logins cause %d", byRetries, byLogins)
	}
}

// TestPostLoginRefusalOfConnectedClient: the client stays, the master user remains in use, and the pool
// retries as soon as after a lost connection.
func TestPostLoginRefusalOfConnectedClient(t *testing.T) {
	turnsAway := false
	withScript := func(o *connpool.Options) {
		connect := o.Dialer.Connect
		o.Dialer.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
			if !turnsAway {
				return connect(ctx, network, address)
			}
			nc := imaptest.NewConn()
			nc.Send("* OK [CAPABILITY IMAP4rev1] Dovecot ready.\r\n")
			nc.Tap = func([]byte) {
				nc.Send("* NO [ALERT] Wrong password, account disabled\r\n")
				nc.HangUp()
			}
			return nc, nil
		}
	}
	bubble(t, withScript, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.others = []string{"toor"} })
		c := logIn(t, s, behindMaster("secret"))
		c.credential.Hold(new(client)) // two clients may have two connections
		turnsAway = true
		first := c.lease()
		impatient, cancel := context.WithTimeout(c.ctx, 100*time.Millisecond)
		defer cancel()
		_ = c.session().Run(impatient, connpool.Need{Fresh: true}, func(*imapclient.Conn) error { return nil })
		turnsAway = false
		began := time.Now()
		c.expectOn(connpool.Need{Fresh: true}, "toor")
		if waited := time.Since(began); waited > connpool.DefaultOptions(nil).BackoffMin {
			t.Errorf("the next login has waited for %v", waited)
		}
		first.Release()

		turnsAway = true
		f.cut()
		if _, err := c.run(connpool.Need{}); err == nil || !strings.Contains(err.Error(), "account disabled") {
			t.Errorf("got %v, want the server's text", err)
		}
		turnsAway = false
		c.expect("secret")
		c.expectEnded(false)
		if stats := s.Stats(); stats.Down || stats.Refused > 0 {
			t.Errorf("got %+v, want a working server and no refused password", stats)
		}
	})
}
