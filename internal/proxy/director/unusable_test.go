package director

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// TestUntrustedCertificate: it ends no session by itself. A user whose connection fails moves only to a
// server that the node has just verified.
func TestUntrustedCertificate(t *testing.T) {
	untrusted := health.Result{Outcome: health.Unusable, Err: errors.New("the certificate has expired")}
	for _, service := range []health.Service{health.IMAP, health.LMTP} {
		for _, servers := range [][]string{{"a"}, {"a", "b"}} {
			onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
				d := nodes[0]
				ada, bob := connect(t, d, "ada"), connect(t, d, "bob")
				n.configure("n1", func(s *Settings) {
					s.Pools[0].Probe = func(_ context.Context, probed health.Service, address string) health.Result {
						if probed == service && slices.Contains(servers, address) {
							return untrusted
						}
						return resultOK
					}
				})
				d.healthOf("a").Connected(service, untrusted)
				d.Check(t.Context(), ada, service)
				synctest.Sleep(time.Minute)
				onlyOne := len(servers) == 1
				if mustLeave(ada) != onlyOne || mustLeave(bob) {
					t.Errorf("%s of %v: ada leaves: %t, bob: %t", service, servers, mustLeave(ada), mustLeave(bob))
				}
				if got := d.LikelyServer("pool", "eve"); onlyOne && got != "b" {
					t.Errorf("%s of %v: a new user gets %s", service, servers, got)
				}
				if service != health.IMAP {
					return
				}
				if got := nodes[1].LikelyServer("pool", "eve"); got != "a" {
					t.Errorf("%v: a node that trusts the server gives a new user %s", servers, got)
				}
				if got := d.Health().Isolated; !slices.Equal(got[:min(len(got), 1)], []string{"pool/a"}) {
					t.Errorf("%v: the node stays ready, although others trust the server: %v", servers, got)
				}
			})
		}
	}
}
