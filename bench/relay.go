package main

import (
	"fmt"
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

const (
	relayUsers        = 1390 // by default; they have 5,004 clients
	clientsOfTenUsers = 36   // as in people
)

// relayPeer is one node with mode = "relay".
func relayPeer(name, imapd string) peer {
	return starling(name, imapd, 1, node.Settings{
		"store":    {"kind": "none"},
		"upstream": {"mode": "relay", "keep_separator": true},
	})
}

// relayMode compares mode = "relay" with nginx.
func relayMode(imapd string, users int) []scene {
	const table = "relay"
	fewer := max(users/4, 1) // where each client keeps a process of Dovecot
	relay := relayPeer("Starling", imapd)
	fresh := func(users int, behind dovecot.Config, m measurement) scene {
		return scene{table: table, users: users, behind: &behind, fresh: true, peers: []peer{relay, nginxPeer("")}, list: []measurement{m}}
	}
	memory := func(name, label, flags string, users int, behind dovecot.Config) scene {
		clients := users * clientsOfTenUsers / 10
		return fresh(users, behind, measurement{
			name: "relay_idle_" + name,
			args: fmt.Sprintf("idle -n %d -conc 16 -settle 30s%s", clients, flags),
			rows: []row{
				{name + "_kib", label + "memory of the proxy for an idle client, KiB", "memory_kib_per_session"},
				{name + "_connections", label + "connections to the server", "behind_connections"},
				{name + "_behind_mib", label + "memory of the server with hibernation, MiB", "behind_memory_mib"},
			},
		})
	}
	hibernates := dovecot.Config{Format: "sdbox", NoSync: true, Hibernate: 2 * time.Second}
	compresses := hibernates // nginx passes COMPRESS on
	compresses.Deflate = true

	transfer := func(name, label, args string) measurement {
		return measurement{
			name: "relay_" + name,
			args: "mix -n 1 -users 1 -t 3s -size 10000000 -op " + args,
			rows: []row{{name + "_ms", label + ", ms", "op_ms_p50"}},
		}
	}
	return []scene{
		memory("plain", "", "", users, hibernates),
		memory("compress", "COMPRESS: ", " -compress", fewer, compresses),
		{
			table:  table,
			users:  1,
			behind: &dovecot.Config{Format: "sdbox", NoSync: true},
			peers:  []peer{relay, nginxPeer("128k")},
			list: []measurement{
				transfer("download", "download of 10 MB", "fetchbody -mailbox large -fill 3"),
				transfer("tls_download", "TLS: download of 10 MB", "fetchbody -mailbox large -fill 3 -tls"),
				transfer("upload", "upload of 10 MB", "append -mailbox new -t 1s"),
			},
		},
	}
}

// downloads measures the CPU time that proxies need for large messages. Clients use TLS.
func downloads(imapd string) []scene {
	tracking := starling("Starling", imapd, 1, node.Settings{"store": {"kind": "none"}})
	return []scene{{
		table:  "downloads",
		users:  1,
		behind: &dovecot.Config{Format: "sdbox", NoSync: true},
		peers:  []peer{tracking, nginxPeer("128k"), relayPeer("Starling, relay", imapd)},
		list: []measurement{{
			name:      "download_cpu",
			args:      "mix -n 1 -users 1 -t 3s -size 10000000 -op fetchbody -mailbox large -fill 3 -tls",
			onlyProxy: true,
			rows:      []row{{"download_cpu_ms", "download of 10 MB: CPU time, ms", "server_cpu_ms_per_op"}},
		}},
	}}
}
