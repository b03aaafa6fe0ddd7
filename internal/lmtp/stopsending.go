package lmtp

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A stop ends the waiting for the MTA well before it ends deliveries. The rest of the time is for keeping the
// mail and for the reply. Otherwise the sender would repeat a mail that is stored or redirected already.

// maxMTAGrace is enough for a healthy MTA with its milters.
const maxMTAGrace = 3 * time.Second

var errStopping = errors.New("the node is stopping")

// mtaGrace returns how long after the beginning of a stop a delivery may wait for the MTA.
func (s *Server) mtaGrace() time.Duration { return min(maxMTAGrace, s.grace()/2) }

// mtaContext returns the context for the waiting for the MTA.
func (d *delivery) mtaContext(ctx context.Context) (_ context.Context, cancel func()) {
	m := d.mail
	if m.mtaStop == nil { // all recipients share the time
		m.mtaStop, m.releaseMTAStop = outlast(m.stop, d.srv.mtaGrace())
	}
	waiting, end := context.WithCancelCause(ctx)
	if m.mtaStop.Err() != nil {
		end(errStopping)
	}
	stop := context.AfterFunc(m.mtaStop, func() { end(errStopping) })
	resume := m.pauseAttempts()
	return waiting, func() {
		resume()
		stop()
		end(nil)
	}
}

// finishAtStop lets a call of Deliver that sends mail go on after ctx has ended, as LMTP's deliveries do.
// AwaitDeliveries waits for the call of done.
func (s *Server) finishAtStop(ctx context.Context) (_ context.Context, done func()) {
	s.forwarding.Add(1)
	ctx, cancel := outlast(ctx, s.grace())
	return ctx, func() {
		cancel()
		s.forwarding.Add(-1)
	}
}

// outlast returns a context that ends some time after ctx.
func outlast(ctx context.Context, by time.Duration) (_ context.Context, cancel func()) {
	longer, end := context.WithCancel(context.WithoutCancel(ctx))
	var timer sync.WaitGroup
	timer.Go(func() {
		defer end()
		select {
		case <-ctx.Done():
			_ = pause.Sleep(longer, by) // its error means that cancel was called
		case <-longer.Done():
		}
	})
	return longer, func() {
		end()
		timer.Wait()
	}
}
