package monitor

import (
	"strings"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

func collectIMAP(e emitter, s imapserver.Stats) {
	const connections = "Open IMAP connections, by state: arriving (waiting for a PROXY header), " +
		"not_authenticated, authenticated, selected, idle (in IDLE, and not counted in another state)."
	e.gauge("imap_connections", connections, float64(s.Arriving), "state", "arriving")
	e.gauge("imap_connections", connections, float64(s.NotAuthenticated), "state", "not_authenticated")
	e.gauge("imap_connections", connections, float64(s.Authenticated), "state", "authenticated")
	e.gauge("imap_connections", connections, float64(s.Selected), "state", "selected")
	e.gauge("imap_connections", connections, float64(s.Idle), "state", "idle")
	e.gauge("imap_connections_working",
		"Open IMAP connections that are not parked: each has a goroutine and buffers.",
		float64(s.Working))
	e.counter("imap_accepted_total", "IMAP connections that were accepted.", s.Accepted)
	e.counter("imap_refused_total",
		"IMAP connections that were refused: a limit, an invalid PROXY header, no backend can be reached, or the node is stopping.",
		s.Refused)
	e.counter("imap_yielded_total",
		"IMAP connections without a login that were closed to make room for others, "+
			"because imap.max_connections or the limit on open files was reached.",
		s.Yielded)
	e.counter("imap_received_bytes_total", "Bytes of IMAP from clients, not counting TLS and COMPRESS.", s.Received)
	e.counter("imap_sent_bytes_total", "Bytes of IMAP to clients, not counting TLS and COMPRESS.", s.Sent)
	e.counter("imap_bodies_cached_total",
		"Messages whose bodies FETCH found in the cache (imap.body_cache).",
		s.BodiesCached)
	e.counter("imap_bodies_read_total",
		"Messages whose bodies FETCH did not find in the cache; FETCH commands for more than 16 messages do not use it.",
		s.BodiesRead)
	e.gauge("imap_body_cache_bytes", "Memory of the cached messages.", float64(s.BodyCacheSize))
	e.gauge("imap_sort_bytes",
		"Memory for the dates, subjects and addresses by which mailboxes were sorted (imap.sort_memory).",
		float64(s.SortMemory))
	e.histogram("imap_write_seconds",
		"Writes to IMAP clients; they are slow if a client or its network does not keep up.",
		s.Writes)
	e.histogram("imap_notification_seconds",
		"Time from the arrival of a change on this node until it is written to a client that waits in IDLE or NOTIFY.",
		s.Notifications)
	for _, c := range s.Commands {
		for result, took := range map[string]latency.Snapshot{"ok": c.OK, "no": c.NO, "bad": c.BAD, "cut": c.Cut} {
			if took.Count() > 0 {
				e.histogram("imap_command_seconds",
					"Duration of IMAP commands, from their name to their answer; for IDLE, until it begins; "+
						"for APPEND, with the transfer of the message. Command other: unknown ones. "+
						"Result cut: the connection ended during the command.",
					took, "command", strings.ToLower(c.Name), "result", result)
			}
		}
	}
}

func collectLMTP(e emitter, s lmtp.Stats) {
	e.gauge("lmtp_connections", "Open LMTP connections.", float64(s.Connections))
	e.counter("lmtp_refused_connections_total",
		"LMTP connections that were refused: untrusted, too many, or the node is draining.",
		s.Turned)
	e.counter("lmtp_messages_total", "Messages received, each counted once for all its recipients.", s.Messages)
	e.counter("lmtp_received_bytes_total", "Bytes of the messages received.", s.Bytes)
	const recipients = "Recipients of mail, by result: delivered, deferred (4xx), refused (5xx)."
	e.counter("lmtp_recipients_total", recipients, s.Delivered, "result", "delivered")
	e.counter("lmtp_recipients_total", recipients, s.Deferred, "result", "deferred")
	e.counter("lmtp_recipients_total", recipients, s.Refused, "result", "refused")
	const failures = "Deliveries at which a Sieve script has failed, by its owner: user, site."
	e.counter("sieve_failures_total", failures, s.UserFaults, "script", "user")
	e.counter("sieve_failures_total", failures, s.SiteFaults, "script", "site")
}

func collectAuth(e emitter, s auth.Stats) {
	const logins = "Login attempts: ok, failed (wrong password or unknown user), " +
		"disabled, throttled (password not checked), error (the store failed, or the client left)."
	e.counter("auth_logins_total", logins, s.OK, "result", "ok")
	e.counter("auth_logins_total", logins, s.Failed, "result", "failed")
	e.counter("auth_logins_total", logins, s.Disabled, "result", "disabled")
	e.counter("auth_logins_total", logins, s.Throttled, "result", "throttled")
	e.counter("auth_logins_total", logins, s.Errors, "result", "error")
	e.counter("auth_cached_total",
		"Logins that needed no hashing, because the same password was verified recently.",
		s.Cached)
	e.counter("auth_renewed_total",
		"Password hashes that were cheaper than configured, and were replaced at a login.",
		s.Renewed)
	e.gauge("auth_delayed", "Login attempts that wait because of earlier failures.", float64(s.Delayed))
	e.counter("auth_hashes_total", "Password hashes computed.", s.Hashes)
	e.gauge("auth_hashes_running", "Password hashes being computed.", float64(s.HashesRunning))
	e.gauge("auth_hashes_waiting",
		"Password hashes that wait for a processor (auth.hashes_at_once).",
		float64(s.HashesWaiting))
}
