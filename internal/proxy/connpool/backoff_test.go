package connpool_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestOnlyOneFindsOut checks that a single login tries whether the server is back. If it gets no
// greeting, all others fail within a second.
func TestOnlyOneFindsOut(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.down = true })
		if _, err := s.Login(t.Context(), "ada", secret); err == nil {
			t.Fatal("logged in to a server that is down")
		}
		synctest.Sleep(time.Second)
		f.set(func() { f.down, f.noGreeting = false, true })
		start := time.Now()
		var all sync.WaitGroup
		var mu sync.Mutex
		early := 0
		for range 10 {
			all.Go(func() {
				if _, err := s.Login(t.Context(), "ada", secret); mailbox.KindOf(err) != mailbox.Unavailable {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				if time.Since(start) <= time.Second {
					early++
				}
			})
		}
		all.Wait()
		if len(f.dials) != 2 || early != 9 {
			t.Errorf("%d attempts, %d refused within a second", len(f.dials), early)
		}
	})
}

// TestLoginsAreSpread checks that many simultaneous logins are limited to LoginInterval and
// LoginBurst.
func TestLoginsAreSpread(t *testing.T) {
	bubble(t, func(o *connpool.Options) {
		o.LoginInterval, o.LoginBurst, o.LoginWait, o.Trust = 100*time.Millisecond, 10, 5*time.Second, 0
	}, func(t *testing.T, f *backend, s *connpool.Server) {
		start := time.Now()
		var storm sync.WaitGroup
		var mu sync.Mutex
		refused := 0
		for i := range 100 {
			storm.Go(func() {
				_, err := s.Login(t.Context(), fmt.Sprint(i), secret)
				mu.Lock()
				defer mu.Unlock()
				if mailbox.KindOf(err) == mailbox.Unavailable {
					refused++
				} else if err != nil {
					t.Error(err)
				}
			})
		}
		storm.Wait()
		if _, n := f.count(); n+refused != 100 || n < 55 || n > 61 {
			t.Errorf("%d logins, %d refused; at once 10, and 10 a second for 5 seconds", n, refused)
		}
		slices.SortFunc(f.dials, time.Time.Compare)
		for i, at := range f.dials {
			if earliest := time.Duration(i-9) * 100 * time.Millisecond; at.Sub(start) < earliest {
				t.Fatalf("login %d after %v", i, at.Sub(start))
			}
		}
	})
}

// lines are the lines of a log. Any goroutine may write them.
type lines struct {
	mu   sync.Mutex
	text []byte
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	return len(p), nil
}

// take returns the lines written since the last call.
func (l *lines) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := string(l.text)
	l.text = nil
	return text
}

// TestLog checks that each problem of a server is logged once, and that no password is logged.
func TestLog(t *testing.T) {
	var log lines
	bubble(t, func(o *connpool.Options) { o.Log = zerolog.New(&log) }, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		try := func(want string) {
			t.Helper()
			log.take()
			f.cut()
			for range 3 {
				synctest.Sleep(time.Minute)
				if l, err := a.session.Get(t.Context(), connpool.Need{}); err == nil {
					l.Release()
				}
			}
			got := log.take()
			if strings.Contains(got, "secret") || strings.Count(got, "\n") != strings.Count(want, "\n") || !strings.Contains(got, strings.TrimSpace(want)) {
				t.Errorf("%q is logged, want %q", got, want)
			}
		}
		try("")
		f.set(func() { f.down = true })
		try("backend cannot be reached\n")
		f.set(func() { f.down = false })
		try("backend is reached again\n")
		f.set(func() { f.password = "other" })
		try("backend refuses credentials that it accepted before\n")
	})
}

// TestRefusalEndsOutage checks that a server counts as up again when it has refused a login.
func TestRefusalEndsOutage(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.down = true })
		if _, err := s.Login(t.Context(), "ada", secret); err == nil || !s.Stats().Down {
			t.Fatalf("the server is not down: %v", err)
		}
		f.set(func() { f.down, f.password = false, "other" })
		synctest.Sleep(time.Minute)
		if _, err := s.Login(t.Context(), "ada", secret); !imapclient.LoginRefused(err) {
			t.Fatal(err)
		}
		if s.Stats().Down {
			t.Error("the server is still down")
		}
	})
}

// TestBackOff checks that a server that is down is tried less and less often while no client waits,
// and found again soon.
func TestBackOff(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		isReachable := func() bool {
			c, err := s.ConnectInBackground(t.Context(), "ada", secret)
			if err == nil {
				c.Close()
			}
			return err == nil
		}
		f.set(func() { f.down = true })
		for range 60_000 {
			isReachable()
			synctest.Sleep(10 * time.Millisecond)
		}
		// The pause grows from 0.25 s to 8 s in 6 steps. Each later pause takes 4 to 8 s.
		if n := len(f.dials); n < 75 || n > 160 {
			t.Errorf("%d attempts in 10 minutes", n)
		}
		f.set(func() { f.down = false })
		start := time.Now()
		for !isReachable() {
			synctest.Sleep(10 * time.Millisecond)
		}
		if d := time.Since(start); d > 16*time.Second {
			t.Errorf("found again after %v", d)
		}
	})
}

// TestClientsPatienceIsNotAnOutage checks that a client that gives up during a login does not make
// the server count as down.
func TestClientsPatienceIsNotAnOutage(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.silent = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Login(ctx, "ada", secret); err == nil {
			t.Fatal("logged in to a silent server")
		}
		f.set(func() { f.silent = false })
		mustLogin(t, s).Release()
	})
}
