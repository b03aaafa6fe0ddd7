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
	} {
		synctest.Test(t, func(t *testing.T) {
			var held atomic.Int32
			s := newPipedSession(t, func(o *Options) {
				o.MaxMessage = maxMessage
				withRoute(func(_ string, r *Route) {
					held.Add(1)
					r.Done = func() { held.Add(-1) }
				})(o)
			})
			defer s.conn.Close()
			err := operation(t.Context(), s.server)
			if err == nil || held.Load() != 0 {
				t.Errorf("%s: got %v and %d held routes, want an error and none", name, err, held.Load())
			}
		})
	}
}

// TestSlowSenderHoldsNoRoute: the user must be free to move while Deliver waits for its input.
func TestSlowSenderHoldsNoRoute(t *testing.T) {
	far := script(t, nil, nil)
	isRead := false
	s := newTestServer(t, func(o *Options) {
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(context.Context, string) (*Route, error) {
			if !isRead {
				t.Error("want the end of the input before the route is taken")
			}
			return &Route{Address: far.address}, nil
		}
	})
	end := readerFunc(func([]byte) (int, error) {
		isRead = true
		return 0, io.EOF
	})
	err := s.Deliver(t.Context(), "alice", "", io.MultiReader(strings.NewReader(testMail), end))
	if err != nil {
		t.Errorf("got %v, want a delivery", err)
	}
}
