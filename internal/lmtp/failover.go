package lmtp

import (
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A server that has got a whole mail stores it as soon as its storage works, even if the connection is closed.
// So a failover moves the user, but the sender still gets that server's reply, and does not repeat the mail.

// serverDownPoll is the interval at which a hop checks whether its server is still worth waiting for.
const serverDownPoll = 250 * time.Millisecond

// outlastsFailover reports whether the hop goes on waiting for its replies, although r is lost. After one
// recipient's failover, it does so for all others, whose planned ends take the hop for ended.
func (h *hop) outlastsFailover(r *Route) bool {
	if !h.hasSentAll.Load() {
		return false
	}
	if plan := r.Notice.Plan(); plan != nil && plan.AwaitsReplies() {
		h.failover.Store(plan)
	}
	return h.failover.Load() != nil
}

// awaitRepliesAfterFailover returns at the end of the hop. It ends the hop if the server goes down.
func (h *hop) awaitRepliesAfterFailover(r *Route) {
	for range pause.Ticks(h.ctx, serverDownPoll) {
		if !h.failover.Load().AwaitsReplies() {
			h.end(r.lostReason())
		}
	}
	h.closeSocket()
	h.work.End()
}
