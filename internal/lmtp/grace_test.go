package lmtp

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/mailbox"
)

// A pausingBackend accepts one mail, and pauses at one step. It never answers QUIT.
type pausingBackend struct {
	step   string
	pause  time.Duration
	stored atomic.Bool
}

func (b *pausingBackend) serve(ctx context.Context, c net.Conn) {
	reach := func(step string) {
		if step == b.step {
			pause.Sleep(ctx, b.pause)
		}
	}
	r := bufio.NewReader(c)
	for _, step := range []string{"greeting", "LHLO", "MAIL", "RCPT"} {
		reach(step)
		io.WriteString(c, "250 ok\r\n")
		r.ReadString('\n')
	}
	reach("DATA")
	io.WriteString(c, "354 go on\r\n")
	reach("text")
	_, err := io.Copy(io.Discard, dataReader(r))
	b.stored.Store(err == nil)
	reach("dot")
	io.WriteString(c, "250 saved\r\n")
	io.Copy(io.Discard, r)
}

// TestCanceledDeliverIsNotDoubled: within the grace period, Deliver succeeds if and only if the backend has the mail.
func TestCanceledDeliverIsNotDoubled(t *testing.T) {
	const canceledAfter = 100 * time.Millisecond
	text := strings.Repeat("more than fits into a buffer\r\n", 3000)
	for name, tt := range map[string]struct {
		step      string
		pause     time.Duration // from the cancellation
		limit     time.Duration
		wait      time.Duration
		stored    bool
		confirmed bool
	}{
		"before the greeting": {step: "greeting", pause: time.Second},
		"at RCPT":             {step: "RCPT", pause: time.Second},
		"at DATA":             {step: "DATA", pause: time.Second},
		"within the text":     {step: "text", pause: time.Second},
		"after the dot":       {step: "dot", pause: 20 * time.Second, wait: 20 * time.Second, stored: true, confirmed: true},
		"at QUIT":             {stored: true, confirmed: true},
		"no reply":            {step: "dot", pause: time.Hour, wait: 30 * time.Second, stored: true},
		"a shorter limit":     {step: "dot", pause: time.Hour, limit: time.Second, wait: time.Second, stored: true},
		"a longer limit":      {step: "dot", pause: time.Minute, limit: time.Hour, wait: time.Minute, stored: true, confirmed: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			backend := &pausingBackend{step: tt.step, pause: canceledAfter + tt.pause}
			var log strings.Builder
			s := newPipedSession(t, func(o *Options) {
				o.Log = zerolog.New(&log).Level(zerolog.WarnLevel)
				o.Grace = cmp.Or(tt.limit, frontend.NoLimit)
				withRoute(func(_ string, r *Route) {
					r.Dial = func(context.Context) (net.Conn, string, error) {
						near, far := net.Pipe()
						go backend.serve(t.Context(), far)
						return near, "", nil
					}
					r.Result = func(err error) {
						if err != nil {
							t.Errorf("%s: the backend is blamed for %v", name, err)
						}
					}
				})(o)
			})
			defer s.conn.Close()
			ctx, cancel := context.WithCancel(t.Context())
			result := make(chan error, 1)
			go func() { result <- s.server.Deliver(ctx, "alice", "", strings.NewReader(text)) }()
			time.Sleep(canceledAfter)
			cancel()
			began := time.Now()

			s.server.AwaitDeliveries(t.Context())
			if took := time.Since(began).Truncate(time.Second); took != tt.wait {
				t.Errorf("%s: waited %v, want %v", name, took, tt.wait)
			}
			err := <-result
			if tt.confirmed && err != nil {
				t.Errorf("%s: got %v, want success", name, err)
			}
			if !tt.confirmed && mailbox.KindOf(err) != mailbox.Unavailable {
				t.Errorf("%s: got %v, want a temporary error", name, err)
			}
			time.Sleep(backend.pause + time.Second)
			if backend.stored.Load() != tt.stored {
				t.Errorf("%s: stored: %t, want %t", name, backend.stored.Load(), tt.stored)
			}
			mayDouble := tt.stored && !tt.confirmed
			if strings.Contains(log.String(), "alice@example.org") != mayDouble {
				t.Errorf("%s: logged %q, want a warning: %t", name, &log, mayDouble)
			}
		})
	}
}
