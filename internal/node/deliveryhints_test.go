package node

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// TestOnlyAcceptedMailIsHinted: mail that is held back releases a route each second.
func TestOnlyAcceptedMailIsHinted(t *testing.T) {
	t.Parallel()
	backend := startFakeBackend(t, "127.0.0.1", "0")
	keys := fmt.Sprintf("address = '%s'\nlmtp = ':%s'\n", backend.imap, backend.lmtpPort())
	s := runDeliveringProxy(t, keys, "n1", cluster.NewKey()) // only a cluster publishes its hints
	var hinted atomic.Bool
	registration := s.bus.Listen(&eventbus.Listener{
		Scope:    eventbus.Local,
		Delivery: eventbus.Sync,
		Handle: func(events []mailbox.Event) error {
			if upstream.IsHint(&events[0]) {
				hinted.Store(true)
			}
			return nil
		},
	})
	defer registration.Close()

	for _, accepted := range []bool{false, true} {
		route, err := s.routeDelivery(t.Context(), "user@example.org")
		s.must(err)
		if accepted {
			route.Accepted()
		}
		route.Done()
		if hinted.Load() != accepted {
			t.Errorf("accepted: %t, hinted: %t", accepted, hinted.Load())
		}
	}
}
