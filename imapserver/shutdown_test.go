package imapserver_test

import (
	"context"
	"testing"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestShutdownCutsOffParkedClients: at the time limit, these clients are parked, but not yet idle enough for a BYE.
func TestShutdownCutsOffParkedClients(t *testing.T) {
	testwait.Limit(t)
	settings := imapserver.DefaultSettings()
	settings.ParkAfter = time.Millisecond
	h := newHost(t, settings)
	address := h.listen(imapserver.ListenerOptions{})
	clients := []*client{h.login(address), h.login(address), h.login(address)}
	for _, c := range clients {
		for range 100 { // the earlier clients are parked meanwhile
			c.ok("NOOP")
		}
	}

	expired, cancel := context.WithCancel(t.Context())
	cancel()
	h.closed = true
	_ = h.server.Shutdown(expired) // on a slow machine, all have left in time
	h.served.Wait()
	for _, c := range clients {
		c.gone()
	}
}
