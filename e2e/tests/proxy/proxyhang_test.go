//go:build unix

package proxy

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// TestProxyLeaderHangs suspends each of three nodes in turn.
// The streams of a suspended node stay open. Clients of the other nodes must learn of a change made
// meanwhile, and clients of the suspended node as soon as it continues. The test runs with ModSeqs
// that the backend assigns, and with ModSeqs that the nodes assign.
func TestProxyLeaderHangs(t *testing.T) {
	for name, capability := range map[string]string{"all": "", "plain": dovecot.Plain} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			leaderHangs(t, e2e.StartProxies(t, 3, dovecot.Config{Capability: capability}, nil, map[string]any{"poll_min": "100ms", "poll_max": "500ms"}))
		})
	}
}

func leaderHangs(t *testing.T, f *e2e.ProxyCluster) {
	var clients []*e2e.RawConn
	for _, n := range f.Nodes {
		clients = append(clients, e2e.Idling(t, n, false))
	}
	for i, n := range f.Nodes {
		if err := n.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Signal(syscall.SIGCONT) })
		exists := fmt.Sprintf("* %d EXISTS", i+1)
		f.Doveadm(t, e2e.Mail("hello"), "save", e2e.User)
		for k, l := range clients {
			if k != i {
				l.Hear(t, exists, "")
			}
		}
		if err := n.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		clients[i].Hear(t, exists, "")
		for _, n := range f.Nodes {
			e2e.AwaitStreams(t, n, 2)
		}
	}
}
