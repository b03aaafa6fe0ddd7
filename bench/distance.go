package main

import (
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// distance compares proxies in front of a Dovecot that is 40 ms away, with TLS on both sides.
func distance(imapd string) []scene {
	front := starling("Starling", imapd, 1, node.Settings{"store": {"kind": "none"}})
	const filled = " -tls -mailbox far -fill 200 -size 4096"
	return []scene{{
		table:  "distance",
		users:  1,
		behind: &busyDovecot,
		delay:  40 * time.Millisecond,
		tls:    true,
		peers:  []peer{front, nginxPeer("128k"), relayPeer("Starling, relay", imapd), dovecotPeer(dovecotProxy, dovecot.Config{}), direct},
		list: []measurement{
			delay("select", "SELECT", "select"+filled),
			delay("store", "UID STORE", "store"+filled),
			delay("copy", "UID COPY", "copy"+filled),
			delay("append", "APPEND of 4 KB", "append -tls -mailbox new -size 4096"),
			delay("pipefetch", "100 pipelined UID FETCH of 4 KB", "pipefetch"+filled),
			delay("pipestore", "100 pipelined UID STORE", "pipestore"+filled),
			// The time suffices to begin one pipeline. Later ones of a session are faster, because batches grow.
			delay("pipeappend", "100 pipelined APPEND of 4 KB to the selected mailbox",
				"pipeappend -tls -mailbox pushed -fill 1 -size 4096 -t 100ms"),
		},
	}}
}
