package lmtp

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
)

// A failingBackend has got the recipients alice and carol, and answers the message only when the test does.
type failingBackend struct {
	*pipedSession
	far      net.Conn
	notices  map[string]*ending.Notice
	lost     map[string]chan struct{}
	released atomic.Int32
	isDown   atomic.Bool
}

func newFailingBackend(t *testing.T, replies ...string) *failingBackend {
	b := &failingBackend{notices: map[string]*ending.Notice{}, lost: map[string]chan struct{}{}}
	b.pipedSession = newPipedSession(t, withRoute(func(name string, r *Route) {
		name, _, _ = strings.Cut(name, "@")
		b.notices[name] = ending.NewNotice()
		b.lost[name] = make(chan struct{})
		r.Notice = b.notices[name]
		r.Lost = b.lost[name]
		r.Done = func() { b.released.Add(1) }
		r.Dial = func(context.Context) (near net.Conn, host string, err error) {
			near, b.far = net.Pipe()
			go replyAndFallSilent(b.far, append([]string{"220 x", "250 LHLO", "250 MAIL", "250 RCPT", "250 RCPT"}, replies...))
			return near, "", nil
		}
	}))
	t.Cleanup(func() { b.conn.Close() })
	b.say("RCPT TO:<alice>", "250 ")
	b.say("RCPT TO:<carol>", "250 ")
	b.say("DATA", "354 ")
	b.send("text\r\n.\r\n")
	synctest.Wait()
	return b
}

// leave takes a recipient off the server, as the director does.
func (b *failingBackend) leave(name string, cause ending.Cause) {
	var o ending.Options
	if cause == ending.Failover {
		o.ServerDown = b.isDown.Load
	}
	b.notices[name].Give(ending.NewPlan(cause, o))
	close(b.lost[name])
	synctest.Wait()
}

// TestFailoverAwaitsReplies: the users are free to move, and the sender gets the server's own replies.
func TestFailoverAwaitsReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFailingBackend(t, "354 DATA")
		b.leave("alice", ending.Failover)
		if got := b.released.Load(); got != 1 {
			t.Errorf("%d routes are released", got)
		}
		b.leave("carol", ending.PoolMove)
		time.Sleep(b.server.o.Timeout - time.Second)
		go io.WriteString(b.far, "250 saved\r\n552 5.2.2 full\r\n")
		b.expect("250 ")
		b.expect("552 ")
		b.say("QUIT", "221 ")
		if got := b.released.Load(); got != 2 {
			t.Errorf("the routes are released %d times", got)
		}
	})
}

func TestEndOfWaitForReplies(t *testing.T) {
	for name, tt := range map[string]struct {
		replies  []string
		cause    ending.Cause
		downAt   time.Duration // 0: never
		timesOut bool
	}{
		"no reply":             {replies: []string{"354 DATA"}, cause: ending.Failover, timesOut: true},
		"the server is down":   {replies: []string{"354 DATA"}, cause: ending.Failover, downAt: time.Second},
		"no failover":          {replies: []string{"354 DATA"}, cause: ending.ServerDown},
		"the mail is not sent": {cause: ending.Failover},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newFailingBackend(t, tt.replies...)
			began := time.Now()
			b.leave("alice", tt.cause)
			want := tt.downAt
			if tt.downAt > 0 {
				time.AfterFunc(tt.downAt, func() { b.isDown.Store(true) })
			}
			if tt.timesOut {
				want = b.server.o.Timeout
			}
			b.expect("451 ")
			b.expect("451 ")
			if waited := time.Since(began); waited < want || waited > want+serverDownPoll {
				t.Errorf("%s: the sender has waited for %v, want %v", name, waited, want)
			}
		})
	}
}

// TestHangingServerHoldsNoOtherServersUser: one mail has recipients on two servers.
func TestHangingServerHoldsNoOtherServersUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var released atomic.Bool
		s := newPipedSession(t, withRoute(func(name string, r *Route) {
			if !strings.HasPrefix(name, "carol") {
				return
			}
			r.Address = "working"
			r.Done = func() { released.Store(true) }
			r.Dial = func(context.Context) (net.Conn, string, error) {
				near, far := net.Pipe()
				go replyAndFallSilent(far, []string{"220 x", "250 LHLO", "250 MAIL", "250 RCPT", "354 DATA", "250 saved", "221 bye"})
				return near, "", nil
			}
		}, "250 RCPT", "354 DATA"))
		defer s.conn.Close()
		s.say("RCPT TO:<alice>", "250 ")
		s.say("RCPT TO:<carol>", "250 ")
		s.say("DATA", "354 ")
		s.send("text\r\n.\r\n")
		time.Sleep(2 * time.Second)
		if !released.Load() {
			t.Error("carol is still held")
		}
		s.expect("451 ")
		s.expect("250 ")
	})
}
