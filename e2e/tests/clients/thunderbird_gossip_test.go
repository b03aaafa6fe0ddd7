//go:build unix

package clients

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// TestThunderbirdByGossip runs Thunderbird on one of two proxy nodes that have only the gossip port.
// They neither poll nor use IDLE, so each change reaches Thunderbird by a broadcast.
func TestThunderbirdByGossip(t *testing.T) {
	t.Parallel()
	e2e.Need(t, "python3", "thunderbird")
	d := e2e.StartDovecot(t, dovecot.Config{}, "ada")
	p := e2e.FolderPlan(t, 2, d.IMAP, map[string]any{"idle": false}, map[string]any{"poll_min": "1h", "poll_max": "1h"})
	p.Cluster = map[string]any{"lanes": []string{"broadcast"}}
	nodes := p.Start(t)
	e2e.Within(t, e2e.Soon, "a good status of both nodes", func() bool {
		out, err := nodes[1].Run(t.Context(), "", "status")
		return err == nil && strings.Contains(out, "on 2 nodes")
	})
	other := nodes[1].IMAP
	e2e.Thunderbird(t, "--imap", nodes[0].IMAP, "deliver", other, "seen", other, "expunge", other, "deliver", other, "read")
}
