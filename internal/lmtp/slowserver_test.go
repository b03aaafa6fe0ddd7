package lmtp

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
)

// TestMailWaitsForSlowServer: the wait keeps no route, so it delays no move.
func TestMailWaitsForSlowServer(t *testing.T) {
	for name, tt := range map[string]struct {
		afterMinute error
		nodeStops   bool
		reply       string
		wait        time.Duration
	}{
		"the pause ends":   {reply: "250 ", wait: time.Minute},
		"the server hangs": {afterMinute: errors.New("hangs"), reply: "451 ", wait: time.Minute},
		"it stays slow":    {afterMinute: lmtpreply.ErrSlowServer, reply: "451 ", wait: 2 * time.Minute},
		"the node stops":   {nodeStops: true, reply: "451 ", wait: retryInterval},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var routes atomic.Int32
			s := newPipedSession(t, withRoute(func(_ string, r *Route) {
				if routes.Add(1) > 1 {
					t.Errorf("%s: the last route is not released", name)
				}
				r.Done = func() { routes.Add(-1) }
				r.Admit = func(bool) error {
					if time.Since(began) < time.Minute {
						return lmtpreply.ErrSlowServer
					}
					return tt.afterMinute
				}
			}, "250 RCPT"))
			defer s.conn.Close()
			if tt.nodeStops {
				ending.NewPlan(ending.Shutdown, ending.Options{}).Add(s.conn)
			}
			s.say("RCPT TO:<alice>", tt.reply)
			if took := time.Since(began); took != tt.wait {
				t.Errorf("%s: the reply took %v, want %v", name, took, tt.wait)
			}
		})
	}
}

// TestDeliverWaitsForSlowServer: each attempt has the whole message, although it is read only once.
func TestDeliverWaitsForSlowServer(t *testing.T) {
	const text = "Subject: late\r\n\r\ntext\r\n"
	for name, tt := range map[string]struct {
		noRouteFor time.Duration
		slowFor    time.Duration
		timeout    time.Duration
		wait       time.Duration
		err        error
	}{
		"a healthy server": {},
		"a pause":          {slowFor: time.Minute, wait: time.Minute},
		"a failover":       {noRouteFor: 10 * time.Second, wait: 10 * time.Second},
		"it stays slow":    {slowFor: time.Hour, wait: 2 * time.Minute, err: lmtpreply.ErrSlowServer},
		"the caller leaves": {
			slowFor: time.Hour,
			timeout: retryInterval / 2,
			wait:    retryInterval / 2,
			err:     lmtpreply.ErrSlowServer,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var delivered int64
			s := newPipedSession(t, func(o *Options) {
				toBackend("250 RCPT", "354 DATA", "250 saved", "221 QUIT")(o)
				find := o.Route
				o.Route = func(ctx context.Context, name string) (*Route, error) {
					if time.Since(began) < tt.noRouteFor {
						return nil, lmtpreply.ErrSlowServer
					}
					r, err := find(ctx, name)
					if time.Since(began) < tt.slowFor {
						r.Admit = func(bool) error { return lmtpreply.ErrSlowServer }
					}
					r.Delivered = func(size int64, _ func() (message.Summary, error)) { delivered += size }
					return r, err
				}
			})
			defer s.conn.Close()
			ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(tt.timeout, time.Hour))
			defer cancel()
			err := s.server.Deliver(ctx, "alice", "", strings.NewReader(text))
			if took := time.Since(began); !errors.Is(err, tt.err) || took != tt.wait {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, took, tt.err, tt.wait)
			}
			if err == nil && delivered != int64(len(text)) {
				t.Errorf("%s: delivered %d bytes, want %d", name, delivered, len(text))
			}
		})
	}
}

// TestAdmittedMailTakesAllRecipients: it would otherwise wait for a success that only it can have.
func TestAdmittedMailTakesAllRecipients(t *testing.T) {
	for reply, objection := range map[string]error{"250 ": lmtpreply.ErrSlowServer, "451 ": errors.New("hangs")} {
		synctest.Test(t, func(t *testing.T) {
			s := newPipedSession(t, withRoute(func(name string, r *Route) {
				if strings.HasPrefix(name, "carol") {
					r.Admit = func(bool) error { return objection }
				}
			}, "250 RCPT", "250 RCPT"))
			defer s.conn.Close()
			s.say("RCPT TO:<alice>", "250 ")
			s.say("RCPT TO:<carol>", reply)
		})
	}
}

// TestUnansweredMailIsGivenUp: the director ends the route when its Plan is done.
func TestUnansweredMailIsGivenUp(t *testing.T) {
	for name, tt := range map[string]struct {
		cause   ending.Cause
		timeout time.Duration
		want    time.Duration
	}{
		"a failover":      {ending.Failover, 5 * time.Minute, 5 * time.Minute},
		"a short timeout": {ending.Failover, time.Minute, time.Minute},
		"upstream down":   {ending.ServerDown, 5 * time.Minute, 10 * time.Second},
		"a drain":         {ending.PoolMove, 5 * time.Minute, 5 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			notice := ending.NewNotice()
			s := newPipedSession(t, func(o *Options) {
				o.Timeout = tt.timeout
				withRoute(func(_ string, r *Route) { r.Notice = notice }, "250 RCPT", "354 DATA")(o)
			})
			defer s.conn.Close()
			s.say("RCPT TO:<alice>", "250 ")
			s.say("DATA", "354 ")
			s.send("text\r\n.\r\n")
			sent := time.Now()
			time.Sleep(10 * time.Second)
			notice.Give(ending.NewPlan(tt.cause, ending.Options{}))
			for !notice.Plan().Progress().DoneFor(time.Second) {
				time.Sleep(time.Second)
			}
			if got := time.Since(sent).Truncate(5 * time.Second); got != tt.want {
				t.Errorf("%s: given up after %v, want %v", name, got, tt.want)
			}
		})
	}
}
