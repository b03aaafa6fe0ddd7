package park

import (
	"net"
	"testing"
	"time"
)

// TestPrompt: a socket that stays armed loses no input, whether it comes while the Spot is parked,
// owned or paused.
func TestPrompt(t *testing.T) {
	eachVariant(t, func(t *testing.T, l *Lot, wrap func(net.Conn) net.Conn) {
		client, server := loopback(t)
		p := newParking(t, l, wrap(server))
		p.SetPrompt(true)
		for range 3 {
			p.Park(time.Time{})
			send(t, client, "parked")
			p.expect(Readable)
			p.read("parked")
		}

		send(t, client, "owned")
		p.Pause(time.Now().Add(20 * time.Millisecond))
		p.expect(Expired)
		p.Park(time.Time{})
		p.expect(Readable)
		p.read("owned")

		p.SetPrompt(false)
		p.Park(time.Time{})
		send(t, client, "ordinary")
		p.expect(Readable)
		p.read("ordinary")
	})
}
