package pool_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream/pool"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/mailbox"
)

// A backend accepts all commands, and each login unless it refuses them all.
type backend struct {
	mu      sync.Mutex
	down    bool
	refuses bool
	dials   int
	open    int
	peak    int
}

func (b *backend) set(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
}

func (b *backend) connect(context.Context, string, string) (net.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dials++
	if b.down {
		return nil, errors.New("connection refused")
	}
	b.open++
	b.peak = max(b.peak, b.open)
	c := imaptest.NewConn()
	c.Ended = func() { b.set(func() { b.open-- }) }
	c.Tap = func(line []byte) {
		tag, command, _ := strings.Cut(string(line), " ")
		answer := " OK [CAPABILITY IMAP4rev1] done\r\n"
		b.set(func() {
			if b.refuses && strings.HasPrefix(command, "LOGIN") {
				answer = " NO [AUTHENTICATIONFAILED] no\r\n"
			}
		})
		c.Send(tag + answer)
	}
	c.Send("* OK [CAPABILITY IMAP4rev1] hello\r\n")
	return c, nil
}

var login = pool.Login{Auth: imapclient.PasswordLogin("ada", "secret")}

func withServer(t *testing.T, change func(*pool.Options), f func(*testing.T, *backend, *pool.Server)) {
	synctest.Test(t, func(t *testing.T) {
		b := new(backend)
		o := pool.DefaultOptions(&imapclient.Dialer{
			Addr:     "mail.example.org:143",
			Security: imapclient.Plain,
			Limits:   imapclient.DefaultLimits(),
			Timeouts: imapclient.DefaultTimeouts(),
			Connect:  b.connect,
		})
		change(&o)
		s := pool.New(o)
		defer s.Close()
		f(t, b, s)
	})
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// TestBoundIncludesUnusedConnections: a fresh connection takes the place of an unused one.
func TestBoundIncludesUnusedConnections(t *testing.T) {
	withServer(t, func(o *pool.Options) { o.MaxConnections = 2 }, func(t *testing.T, b *backend, s *pool.Server) {
		a := must(s.Login(t.Context(), "ada", login))
		defer a.Release()
		defer must(a.Get(t.Context(), pool.Want{})).Release()
		for range 5 {
			l := must(a.Get(t.Context(), pool.Want{Fresh: true}))
			if l.Used {
				t.Error("got a used connection, want a fresh one")
			}
			l.Release()
		}
		if b.peak != 2 {
			t.Errorf("%d connections were open at once, want 2", b.peak)
		}
	})
}

// TestLoginsFailAtOnceWhileDown: only an occasional login reaches a server that is down.
func TestLoginsFailAtOnceWhileDown(t *testing.T) {
	withServer(t, func(*pool.Options) {}, func(t *testing.T, b *backend, s *pool.Server) {
		b.set(func() { b.down = true })
		for range 600 {
			began := time.Now()
			_, err := s.Login(t.Context(), "ada", login)
			if took := time.Since(began); mailbox.KindOf(err) != mailbox.Unavailable || took > 0 {
				t.Fatalf("got %v after %v, want a temporary error at once", err, took)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if b.dials < 8 || b.dials > 22 {
			t.Errorf("%d attempts in a minute, want 8 to 22", b.dials)
		}
	})
}

// TestRefusedCredentialIsRevoked: its watchers end, and the callback reports it. A report of another node
// ends nothing while the server accepts the credential.
func TestRefusedCredentialIsRevoked(t *testing.T) {
	for name, discover := range map[string]func(context.Context, *pool.Server, *pool.Account){
		"Login":     func(ctx context.Context, s *pool.Server, _ *pool.Account) { _, _ = s.Login(ctx, "ada", login) },
		"OnRefused": func(_ context.Context, _ *pool.Server, a *pool.Account) { a.OnRefused(login.Auth) },
	} {
		var callbacks []string
		change := func(o *pool.Options) {
			o.Trust = 0
			o.Accepted = func(context.Context, string, pool.Fingerprint) { callbacks = append(callbacks, "accepted") }
			o.Revoked = func(context.Context, string, pool.Fingerprint) { callbacks = append(callbacks, "revoked") }
		}
		withServer(t, change, func(t *testing.T, b *backend, s *pool.Server) {
			a := must(s.Login(t.Context(), "ada", login))
			defer a.Release()
			watcher := must(a.Get(t.Context(), pool.Want{Watch: true}))
			defer watcher.Release()

			discover(t.Context(), s, a)
			synctest.Wait()
			if err := watcher.Err(); err != nil {
				t.Fatalf("%s with a valid password has ended the watcher: %v", name, err)
			}

			b.set(func() { b.refuses = true })
			discover(t.Context(), s, a)
			synctest.Wait()
			if watcher.Err() == nil || !a.NeedsLogin() {
				t.Errorf("%s with a refused password has not ended the watcher and the account", name)
			}
			if got := strings.Join(callbacks, " "); got != "accepted revoked" {
				t.Errorf("%s: got the callbacks %q, want %q", name, got, "accepted revoked")
			}
		})
	}
}
