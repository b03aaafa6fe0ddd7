package main

import (
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/nginx"
	"github.com/starling-mail/starling/e2e/node"
)

// dovecotProxy is the column of Dovecot's login proxy in its high-performance mode.
const dovecotProxy = "Dovecot's proxy"

// proxyCost compares the CPU time of proxies with TLS on both sides. The nodes belong to a cluster.
func proxyCost(imapd string) []scene {
	clusterNode := func(name, mode string) peer {
		return starling(name, imapd, 1, node.Settings{
			"server":   {"log_level": "info"}, // the other proxies log their logins too
			"store":    {"kind": "none"},
			"imap":     {"keepalive": "10m"}, // not during the measurement of idle clients
			"cluster":  {"enabled": true},
			"upstream": {"mode": mode, "keep_separator": true, "max_idle": "5s"}, // not a minute: the run waits for it
		})
	}
	peers := []peer{
		clusterNode("Starling", "track"),
		nginxPeerWith(nginx.Config{LogLogins: true}),
		clusterNode("Starling, relay", "relay"),
		dovecotPeer(dovecotProxy, dovecot.Config{}),
	}
	work := measurement{
		name:      "cost",
		args:      "cost -tls -x25519 -conc 16 -rate 25 -size 20480 -settle 1s -t 2s",
		onlyProxy: true,
		rows: []row{
			{"mail_cpu_ms", "a device reads a new message: CPU time, ms", "mail_cpu_ms"},
			{"mail_wakeups", "the same: thread wake-ups", "mail_wakeups"},
			{"command_cpu_us", "a command on a saturated machine: CPU time, µs", "command_cpu_us"},
			{"paused_cpu_us", "a command after a pause: CPU time, µs", "paused_cpu_us"},
			{"login_cpu_ms", "handshake, login, SELECT and IDLE: CPU time, ms", "login_cpu_ms"},
		},
	}
	idle := measurement{
		name: "cost_idle",
		// CPU time counts in the second half. Two minutes include each periodic job, such as Go's collection.
		args: "idle -tls -n 2000 -conc 16 -settle 4m",
		rows: []row{
			{"idle_cpu_ms", "2,000 idle clients: CPU time in a second, ms", "cpu_ms_per_s"},
			{"idle_kib", "the same: memory for a client, KiB", "memory_kib_per_session"},
		},
	}
	backend := dovecot.Config{Format: "sdbox", NoSync: true}
	hibernates := backend
	hibernates.Hibernate = hibernating.Hibernate
	// Dovecot spreads its first keep-alives over the whole interval, so some would fall into any measurement.
	hibernates.Extra = "imap_idle_notify_interval = 0\n"
	return []scene{
		{table: "cost", users: 30, behind: &backend, tls: true, peers: peers, list: []measurement{work}},
		{table: "cost", users: 555, behind: &hibernates, tls: true, fresh: true, peers: peers, list: []measurement{idle}},
	}
}
