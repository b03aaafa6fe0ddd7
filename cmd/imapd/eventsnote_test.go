package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestEventsOfProxiesAreLocal: only a cluster of proxies gets the note, and never on standard output.
func TestEventsOfProxiesAreLocal(t *testing.T) {
	for _, inCluster := range []bool{false, true} {
		file := filepath.Join(t.TempDir(), "config.toml")
		text := fmt.Sprintf(`server.data_dir = "."
tls.certificates = []
store.kind = "none"
listen = [{ address = "127.0.0.1:0", protocol = "imap" }]
upstream = [{ name = "mail", address = "127.0.0.1:1", users = ["*"] }]
cluster = { enabled = %t, name = "n1", keys_file = "cluster.keys", gossip = "127.0.0.1:0", stream = "127.0.0.1:0" }
`, inCluster)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, command := range []string{"groups --json", "lag", "dead list", "dead delete --all", "resume webhook:crm"} {
			var stdout, stderr bytes.Buffer
			run(append([]string{"events", "-c", file}, strings.Fields(command)...), nil, &stdout, &stderr)
			const note = "only this node"
			if strings.Contains(stderr.String(), note) != inCluster || strings.Contains(stdout.String(), note) {
				t.Errorf("%s, in a cluster: %t: %q, %q", command, inCluster, &stdout, &stderr)
			}
		}
	}
}
