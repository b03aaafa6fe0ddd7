package connpool_test

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// fillSlowServer lets a client's watchers use all four connections of a user. For the time slow,
// the server then behaves as if it still counted the connections that the pool closes.
func fillSlowServer(t *testing.T, f *backend, s *connpool.Server, slow time.Duration) *client {
	f.set(func() { f.most, f.others = 4, []string{"phone"} })
	c := logIn(t, s, secret)
	watchAll(t, c.ctx, c.session())
	f.set(func() { f.most = 1 })
	time.AfterFunc(slow, func() { f.set(func() { f.most = 4 }) })
	return c
}

// TestLoginWaitsForClosedConnections: a login for which the pool has made room waits until the
// server has noticed that, but not much longer than LoginWait.
func TestLoginWaitsForClosedConnections(t *testing.T) {
	loginWait := connpool.DefaultOptions(nil).LoginWait
	for slow, admitted := range map[time.Duration]bool{loginWait - time.Second: true, loginWait + time.Second: false} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			laptop := fillSlowServer(t, f, s, slow)
			a, err := s.Login(t.Context(), "ada", password("phone"))
			if err == nil {
				a.Release()
			}
			if (err == nil) != admitted || err != nil && !imapclient.ConnectionLimit(err) {
				t.Errorf("the server is slow for %v: %v", slow, err)
			}
			laptop.expectEnded(false)
		})
	}
}

// TestLoginWithoutRoomFailsAtOnce: if the pool has nothing to close, there is nothing to wait for.
func TestLoginWithoutRoomFailsAtOnce(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 1 })
		otherNode := connpool.New(f.options())
		defer otherNode.Close()
		logIn(t, otherNode, secret)
		began := time.Now()
		if _, err := s.Login(t.Context(), "ada", secret); !imapclient.ConnectionLimit(err) || time.Since(began) > 0 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// TestRoomIsKeptForALogin: watchers do not take the room for which a login waits, even after the
// time in which the pool would test the limit again.
func TestRoomIsKeptForALogin(t *testing.T) {
	const slow = 8 * time.Second
	bubble(t, func(o *connpool.Options) { o.BackoffMax = time.Second }, func(t *testing.T, f *backend, s *connpool.Server) {
		laptop := fillSlowServer(t, f, s, slow)
		for after := 100 * time.Millisecond; after < slow; after += 100 * time.Millisecond {
			time.AfterFunc(after, func() {
				if _, err := watch(t, laptop.ctx, laptop.session(), true); err == nil {
					t.Errorf("after %v a watcher can take the room", after)
				}
			})
		}
		logIn(t, s, password("phone"))
	})
}
