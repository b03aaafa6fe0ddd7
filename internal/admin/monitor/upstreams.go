package monitor

import (
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

func collectUpstreams(e emitter, list []mailstore.UpstreamStats) {
	for _, s := range list {
		of := []string{"upstream", s.Name}
		e.boolean("upstream_up", "0 if the last attempt to connect to the backend has failed, otherwise 1.", !s.Down, of...)
		e.gauge("upstream_users", "Users of the backend who are logged in on this node.", float64(s.Users), of...)
		e.gauge("upstream_mailboxes", "Known mailboxes of these users.", float64(s.Mailboxes), of...)
		e.gauge("upstream_followed", "Mailboxes that this node watches on the backend.", float64(s.Followed), of...)
		e.gauge("upstream_crowded",
			"Watched mailboxes that are only polled, because the backend or the key watchers allows too few connections.",
			float64(s.Crowded), of...)
		for method, n := range map[string]int{"notify": s.ByNotify, "idle": s.ByIdle, "poll": s.ByPolling} {
			e.gauge("upstream_watched",
				"Mailboxes that this node watches, by method: notify, idle, poll.",
				float64(n), "upstream", s.Name, "method", method)
		}
		for state, n := range map[string]int{"working": s.Working, "idle": s.Idle, "watching": s.Watching} {
			e.gauge("upstream_connections",
				"Open connections to the backend, by state; a watching one waits in IDLE or NOTIFY.",
				float64(n), "upstream", s.Name, "state", state)
		}
		e.gauge("upstream_waiting", "Requests that wait for a connection of their user.", float64(s.Waiting), of...)
		for result, n := range map[string]uint64{"ok": s.Opened, "refused": s.Refused, "failed": s.Failed, "turned_away": s.Turned} {
			e.counter("upstream_connects_total",
				"Attempts to connect and log in, by result: "+
					"ok, refused (user or password), failed, "+
					"turned_away (not tried, because the backend was down a moment ago, or because there were too many attempts).",
				n, "upstream", s.Name, "result", result)
		}
		e.counter("upstream_trusted_total", "Logins that were accepted without asking the backend (trust).", s.Trusted, of...)
		e.counter("upstream_broken_total", "Connections that broke during use.", s.Broken, of...)
		e.counter("upstream_looks_total",
			"Times that this node checked a mailbox immediately, because a node had changed it.",
			s.Looks, of...)
	}
}

func collectServers(e emitter, list []mailstore.UpstreamServer) {
	for _, s := range list {
		of := []string{"upstream", s.Upstream, "server", s.Name}
		e.boolean("server_up",
			`0 if "imapd status" finds this backend, or one of its services, unreachable or failing; otherwise 1. `+
				"A backend that is drained or marked down is judged in the same way. Outside of pools, its LMTP port may not count.",
			!s.Down, of...)
		e.boolean("server_full", "1 if the backend serves its sessions, but accepts no new ones.", s.Full, of...)
		e.gauge("server_users", "Users whom this node has connected to the backend.", float64(s.Users), of...)
		e.gauge("server_connections", "Open connections to the backend.", float64(s.Working+s.Idle+s.Watching), of...)
	}
}

func collectVoters(e emitter, voters map[string]bool) {
	for name, answers := range voters {
		e.boolean("voter_up",
			"0 if this voter of the director does not answer the node. "+
				"Users of a pool can log in only while more than half of them answer.",
			answers, "voter", name)
	}
}

func collectDifferences(e emitter, n int) {
	e.gauge("director_differences",
		"Settings for pools that other nodes have with other values than this one; imapd upstream status lists them.",
		float64(n))
}

func collectPassthrough(e emitter, list []passthrough.Stats) {
	for _, s := range list {
		e.gauge("relay_connections",
			"Clients with other protocols than IMAP that are logged in.",
			float64(s.Open), "service", string(s.Service))
		for result, n := range map[string]int64{"ok": s.Logins, "refused": s.Refused, "failed": s.Failed} {
			e.counter("relay_logins_total",
				"Logins of these clients, by result: ok, refused (user or password), failed (at the user's backend).",
				uint64(n), "service", string(s.Service), "result", result)
		}
	}
}

func collectGrants(e emitter, list []grant.Count) {
	for _, c := range list {
		e.gauge("oauth_grants",
			"OAuth grants of an [[upstream]], by state; each state but ok is a problem.",
			float64(c.Grants), "upstream", c.Upstream, "state", string(c.State))
	}
}
