package connpool_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
)

// TestRandomLoad leases connections from many goroutines, while connections break, logins are not
// answered and callers give up. There must never be more connections than allowed. At the end all
// connections must be closed, and the allowed number of new ones must be possible.
func TestRandomLoad(t *testing.T) {
	for seed := range uint64(20) {
		bubble(t, func(o *connpool.Options) { o.MaxConnections, o.MaxWatchers = 3, 2 }, func(t *testing.T, f *backend, s *connpool.Server) {
			a := mustLogin(t, s)
			defer a.Release()
			var all sync.WaitGroup
			for i := range uint64(12) {
				r := rand.New(rand.NewPCG(seed, i))
				below := func(most time.Duration) time.Duration { return time.Duration(r.Int64N(int64(most))) }
				all.Go(func() {
					for range 40 {
						ctx, cancel := context.WithTimeout(t.Context(), below(4*time.Second))
						var l *connpool.Lease
						var err error
						if r.IntN(4) == 0 {
							l, err = tryWatch(ctx, a.session, scheduler.WatchInbox)
						} else {
							l, err = a.session.Get(ctx, connpool.Need{Fresh: r.IntN(5) == 0})
						}
						if err == nil {
							time.Sleep(below(time.Second))
							if r.IntN(6) == 0 {
								l.Close()
							}
							l.Release()
						}
						cancel()
						if open, _ := f.count(); open > 5 {
							t.Errorf("%d connections", open)
						}
						if r.IntN(40) == 0 {
							f.cut()
						}
						f.set(func() { f.silent = r.IntN(10) == 0 })
						time.Sleep(below(2 * time.Second))
					}
				})
			}
			all.Wait()
			f.set(func() { f.silent = false })
			synctest.Sleep(time.Hour) // longer than any back-off and MaxIdle
			if open, _ := f.count(); open != 0 {
				t.Errorf("%d connections are left", open)
			}
			for range 3 {
				defer get(t, a.session, connpool.Need{}).Release()
			}
			for range 2 {
				defer getWatcher(t, a.session).Release()
			}
			if st := s.Stats(); st.Working != 3 || st.Watching != 2 || st.Waiting != 0 {
				t.Errorf("stats %+v, want 3 working, 2 watching and none waiting", st)
			}
		})
	}
}
