//go:build unix

package cluster

import (
	"maps"
	"net/http"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/node"
)

// TestNodeWithoutBackend: a node that alone cannot reach the backend is not ready. If no node can, it is.
func TestNodeWithoutBackend(t *testing.T) {
	t.Parallel()
	d := e2e.StartDovecot(t, dovecot.Config{}, "ada")
	route, err := netproxy.Listen("127.0.0.1", d.IMAP, netproxy.Faults{})
	e2e.Must(t, err)
	defer route.Close()
	p := e2e.FolderPlan(t, 2, route.Addr(), nil, nil)
	health := []string{e2e.FreeOn(t, 1), e2e.FreeOn(t, 1)}
	wrong := maps.Clone(p.Settings["upstream"]["server"].(map[string]any))
	wrong["address"] = e2e.FreeOn(t, 3)
	p.Spots[0].Settings = node.Settings{"admin": {"listen": health[0]}}
	p.Spots[1].Settings = node.Settings{"admin": {"listen": health[1]}, "upstream": {"server": wrong}}
	nodes := p.Start(t)
	probe := func(n *node.Node) { n.Run(t.Context(), "", "status") } // fails, because there is a problem

	e2e.Within(t, e2e.Soon, "n2 is not ready", func() bool {
		probe(nodes[1])
		status, _ := e2e.HTTPGet(t, "http://"+health[1]+"/readyz")
		return status == http.StatusServiceUnavailable
	})
	e2e.AwaitReady(t, health[0], http.StatusOK, "ready")

	route.Close()
	e2e.AwaitReady(t, health[1], http.StatusOK, "ready")
	e2e.AwaitReady(t, health[0], http.StatusOK, "ready")
}
