package lmtp

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

// TestUnusedRouteIsReleased: a route that stays would lock its user out after the next move within a pool.
func TestUnusedRouteIsReleased(t *testing.T) {
	const maxMessage = 1000
	for name, operation := range map[string]func(context.Context, *Server) error{
		"an oversized message": func(ctx context.Context, s *Server) error {
			return s.Deliver(ctx, "alice", "", strings.NewReader(strings.Repeat("x", 2*maxMessage)))
		},
		"a broken upload": func(ctx context.Context, s *Server) error {
			return s.Deliver(ctx, "alice", "", iotest.ErrReader(io.ErrUnexpectedEOF))
		},
		"a question for the user's name": func(ctx context.Context, s *Server) error {
			_, err := s.UserName(ctx, "alice")
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var released atomic.Int32
			s := newPipedSession(t, func(o *Options) {
				o.MaxMessage = maxMessage
				withRoute(func(_ string, r *Route) {
					r.Done = func() { released.Add(1) }
				})(o)
			})
			defer s.conn.Close()
			err := operation(t.Context(), s.server)
			if err == nil || released.Load() != 1 {
				t.Errorf("%s: got %v and %d releases, want an error and one release", name, err, released.Load())
			}
		})
	}
}
