package drain

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestAdmitDuringLeave: whenever Admit succeeds, the server keeps running.
func TestAdmitDuringLeave(t *testing.T) {
	const delay = 10 * time.Second
	for phase, c := range map[string]struct {
		after time.Duration
		stops bool
	}{
		"delay":    {after: delay / 2},
		"webhooks": {after: delay + eventsWait/2},
		"too late": {after: delay + 2*eventsWait, stops: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			d := New(Options{
				Frontends:    frontend.New(nil, frontend.Options{}).Set(),
				RefuseMail:   func(bool) {},
				UnsentEvents: func(context.Context) (waiting, dead int64, err error) { return 1, 0, nil },
			})
			var stopped atomic.Bool
			d.ServeListeners(t.Context(), nil, func(error) { stopped.Store(true) })
			left := make(chan error, 1)
			go func() {
				left <- d.Leave(t.Context(), admin.Drain{Delay: delay, Group: 1, Every: time.Second}, func(admin.DrainStep) {})
			}()

			synctest.Sleep(c.after)
			admitErr := d.Admit(t.Context())
			leaveErr := <-left
			if stopped.Load() != c.stops || (admitErr != nil) != c.stops || (leaveErr == nil) != c.stops {
				t.Errorf("%s: stopped: %t; Admit: %v; Leave: %v", phase, stopped.Load(), admitErr, leaveErr)
			}
		})
	}
}
