package monitor

import "github.com/starling-mail/starling/internal/events/push"

func collectPush(e emitter, counts map[push.Outcome]uint64) {
	for _, kind := range []string{push.Ntfy, push.Gotify, push.Apple} {
		for _, result := range []string{"sent", "delayed", "failed", "gone"} {
			e.counter("push_notices_total",
				"Attempts to send a notice to a device: sent, delayed for another attempt, failed for good, or gone from Apple.",
				counts[push.Outcome{Kind: kind, Result: result}], "kind", kind, "result", result)
		}
	}
}
