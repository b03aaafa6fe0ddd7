package connpool_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
)

// A listing avoids the connections from before its client's login, and never fails for that reason.
func TestListingAvoidsOlderConnections(t *testing.T) {
	type scene struct {
		t     *testing.T
		f     *backend
		desk  *client
		newer *connpool.Lease // has the connection of the later login
	}
	for name, c := range map[string]struct {
		prepare func(scene)
		usesOld bool
		dials   int
	}{
		"the newer one is free":   {func(s scene) { s.newer.Release() }, false, 0},
		"the newer one is busy":   {func(s scene) { s.t.Cleanup(s.newer.Release) }, false, 1},
		"it is busy for a moment": {func(s scene) { time.AfterFunc(10*time.Millisecond, s.newer.Release) }, false, 0},
		"it has ended":            {func(s scene) { closeLease(s.newer) }, false, 1},
		"logins are slow": {func(s scene) {
			closeLease(s.newer)
			s.f.set(func() { s.f.penalty = time.Second })
		}, false, 1},
		"logins hang": {func(s scene) {
			closeLease(s.newer)
			s.f.set(func() { s.f.noGreeting = true })
		}, true, 0},
		"the backend allows no more": {func(s scene) {
			closeLease(s.newer)
			s.f.set(func() { s.f.most = 1 })
		}, true, 0},
		"the later client has left": {func(s scene) {
			closeLease(s.newer)
			s.desk.credential.Release(s.desk)
		}, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
				phone := logIn(t, s, secret)
				idle, err := watch(t, phone.ctx, phone.session(), false)
				if err != nil {
					t.Fatal(err)
				}
				synctest.Sleep(2 * time.Minute)
				desk := logIn(t, s, secret)
				c.prepare(scene{t, f, desk, desk.lease()})
				before, _ := f.count()

				l, err := phone.session().Get(t.Context(), connpool.Need{Lists: true})
				if err != nil {
					t.Fatal(err)
				}
				defer l.Release()
				usesOld := l.Conn == idle.Conn
				if usesOld != c.usesOld || preempted(idle) != c.usesOld {
					t.Errorf("the listing uses the old connection: %t; its watcher was interrupted: %t", usesOld, preempted(idle))
				}
				if open, _ := f.count(); !usesOld && open != before+c.dials {
					t.Errorf("got %d further connections, want %d", open-before, c.dials)
				}
			})
		})
	}
}

func closeLease(l *connpool.Lease) {
	l.Close()
	l.Release()
	synctest.Sleep(0)
}
