package lmtp

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

// forwardWithGrace passes a mail of Deliver on to its recipient's server.
//
// Until the final dot, the end of ctx aborts the mail. Afterwards the server stores it anyway, and an error would
// make the sender repeat it. So the reply gets the grace period.
func (s *Server) forwardWithGrace(ctx context.Context, m mail, to recipient) error {
	s.forwarding.Add(1)
	defer s.forwarding.Add(-1)

	connection, disconnect := context.WithCancelCause(context.WithoutCancel(ctx))
	defer disconnect(nil)
	abort := func() { disconnect(context.Cause(ctx)) }
	stopAbort := context.AfterFunc(ctx, abort)
	defer stopAbort()
	m.beforeDot = func() error {
		stopAbort()
		return context.Cause(ctx)
	}

	awaitingReply, answered := context.WithCancel(connection)
	stopGrace := context.AfterFunc(ctx, func() {
		expired := pause.Sleep(awaitingReply, s.grace()) == nil
		if expired {
			s.o.Log.Warn().Str("user", to.name).Str("server", to.route.Address).Str("message_id", m.sentAs.messageID).
				Msg("the server has not confirmed a mail in time, so it may arrive twice")
		}
		abort()
	})
	defer stopGrace()

	h := hops{}
	defer h.close()
	defer answered() // QUIT gets no grace period
	if err := h.add(connection, s, m.trace, to); err != nil {
		return err
	}
	return h.deliver(s, m, []recipient{to})[to.address]
}

// grace returns how long a shutdown waits for a reply to a mail.
func (s *Server) grace() time.Duration {
	if s.o.Grace == frontend.NoLimit {
		return s.frontend.Grace()
	}
	return s.o.Grace
}

// AwaitDeliveries returns when no call of Deliver is passing mail on to another server, or when ctx ends. It is
// for a shutdown that has cancelled these calls.
func (s *Server) AwaitDeliveries(ctx context.Context) {
	for range pause.Ticks(ctx, ending.CheckInterval) {
		if s.forwarding.Load() == 0 {
			return
		}
	}
}
