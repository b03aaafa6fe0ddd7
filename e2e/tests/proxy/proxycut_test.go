//go:build unix

package proxy

import (
	"net/netip"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestProxyCut makes a firewall forget the nodes' connections to the backend: their packets are
// dropped without any notice. Clients of all nodes must learn of new mail soon after
// keepalive_timeout.
func TestProxyCut(t *testing.T) {
	network, spots := e2e.SpotsApart(t, 3)
	d := e2e.StartDovecot(t, dovecot.Config{Host: network.Outside()}, e2e.User)
	p := e2e.Plan{Repair: "2s", Spots: spots, Settings: node.Settings{
		"store": {"kind": "none"},
		"imap":  {"plaintext_auth": "always"},
		"upstream": {"dovecot": map[string]any{"address": d.IMAP, "tls": "none", "plaintext": true, "users": []string{"*"},
			"keepalive_timeout": "3s"}},
	}}
	f := &e2e.ProxyCluster{Nodes: p.Start(t), Upstream: d}
	var clients []*e2e.RawConn
	for _, n := range f.Nodes {
		clients = append(clients, e2e.Idling(t, n, false))
	}
	f.Doveadm(t, e2e.Mail("before"), "save", e2e.User)
	for _, c := range clients {
		c.Hear(t, "* 1 EXISTS", "")
	}
	if err := network.Forget(netip.MustParseAddrPort(d.IMAP)); err != nil {
		t.Fatal(err)
	}
	f.Doveadm(t, e2e.Mail("after"), "save", e2e.User)
	for _, c := range clients {
		c.Hear(t, "* 2 EXISTS", "")
	}
}
