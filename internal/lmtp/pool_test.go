package lmtp

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// withRoute is toBackend with a change to each route.
func withRoute(change func(name string, r *Route), replies ...string) func(*Options) {
	return func(o *Options) {
		toBackend(replies...)(o)
		find := o.Route
		o.Route = func(ctx context.Context, name string) (*Route, error) {
			r, err := find(ctx, name)
			change(name, r)
			return r, err
		}
	}
}

// TestOwnDeferral: it releases the route, and counts against nobody.
func TestOwnDeferral(t *testing.T) {
	for _, atData := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var released atomic.Int32
			s := newPipedSession(t, withRoute(func(_ string, r *Route) {
				r.Done = func() { released.Add(1) }
				r.Result = func(err error) { t.Errorf("the server gets the result %v", err) }
				r.Admit = func(beforeData bool) error {
					if beforeData == atData {
						return errors.New("not now")
					}
					return nil
				}
			}, "250 RCPT", "354 DATA", "250 saved"))
			if atData {
				s.say("RCPT TO:<alice>", "250 ")
				s.say("DATA", "354 ")
				s.say("text\r\n.", "451 ")
			} else {
				s.say("RCPT TO:<alice>", "451 ")
			}
			s.say("QUIT", "221 ")
			synctest.Wait()
			stages := s.server.frontend.Stages()
			callouts := stages.Callouts.Begin()
			hasFailed := stages.NeedsRecipients(time.Now())
			if released.Load() != 1 || callouts != nil || hasFailed {
				t.Errorf("released %d times; callouts: %q; a failure: %t", released.Load(), callouts, hasFailed)
			}
		})
	}
}

// A watchedConn records the end of Close.
type watchedConn struct {
	net.Conn
	closed *atomic.Bool
}

func (c watchedConn) Close() error {
	defer c.closed.Store(true)
	return c.Conn.Close()
}

// TestHangingBackend: the routes know who waits for it, and are released only after the connection's end.
func TestHangingBackend(t *testing.T) {
	replies := []string{"250 RCPT", "250 RCPT", "354 DATA", "250 saved"}
	for answered, next := range []string{"alice", "carol", "alice", "alice", "carol"} {
		want := map[string]bool{next: true}
		synctest.Test(t, func(t *testing.T) {
			waiting := make(map[string]bool)
			lost := make(chan struct{})
			var closed atomic.Bool
			s := newPipedSession(t, withRoute(func(name string, r *Route) {
				name, _, _ = strings.Cut(name, "@")
				r.Lost = lost
				r.Waiting = func() func() {
					waiting[name] = true
					return func() { delete(waiting, name) }
				}
				dial := r.Dial
				r.Dial = func(ctx context.Context) (net.Conn, string, error) {
					nc, host, err := dial(ctx)
					return watchedConn{nc, &closed}, host, err
				}
				r.Done = func() {
					if !closed.Load() {
						t.Error("the user can get another server while the connection is open")
					}
				}
			}, replies[:answered]...))
			defer s.conn.Close()
			go io.Copy(io.Discard, s.r)
			commands := []string{"RCPT TO:<alice>", "RCPT TO:<carol>", "DATA\r\ntext\r\n."}
			for _, command := range commands[:min(answered+1, len(commands))] {
				s.send("%s\r\n", command)
			}
			synctest.Wait()
			if !maps.Equal(waiting, want) {
				t.Errorf("after %d replies: got %v, want %v", answered, waiting, want)
			}
			close(lost)
			synctest.Wait()
			if len(waiting) > 0 {
				t.Errorf("after the end: got %v", waiting)
			}
		})
	}
}
