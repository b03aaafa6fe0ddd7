package proxysim

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestTrafficOfLargeCluster checks that a user with devices on two of 100 nodes causes a few messages
// between nodes, and none while nothing happens.
func TestTrafficOfLargeCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("only counts messages, and 100 nodes are slow under the race detector")
	}
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		t.Cleanup(func() { elapse(2 * slowness) }) // until the gates have ended
		ada := secret{kind: password, text: "secret1", user: "ada"}
		b := newBackend(t, &scenario{nodes: 100, roundTrip: 10 * time.Millisecond, clients: []profile{{secret: ada}}})
		c := newCluster(t, b)

		costs := func(what string, most traffic, action func()) {
			t.Helper()
			action()
			elapse(2 * time.Minute)
			got := c.takeTraffic()
			if got.requests > most.requests || got.events > most.events {
				t.Errorf("%s: %+v, want at most %+v", what, got, most)
			}
		}
		run := func(device *client, command string) {
			t.Helper()
			if answer := device.run(command); !strings.HasSuffix(answer, "OK") {
				t.Fatalf("%s: %s", command, answer)
			}
		}
		writer, phone, laptop := newClient(), newClient(), newClient()
		b.server.Offer(writer.Conn)
		run(writer, "LOGIN ada any")

		costs("no clients", traffic{}, func() {})
		costs("logins", traffic{}, func() {
			c.nodes[0].listener.Offer(phone.Conn)
			c.nodes[1].listener.Offer(laptop.Conn)
			run(phone, "LOGIN ada "+ada.text)
			run(laptop, "LOGIN ada "+ada.text)
		})
		costs("first SELECT", traffic{requests: 1}, func() { run(phone, "SELECT INBOX") })
		costs("second SELECT", traffic{requests: 2, events: 1}, func() { run(laptop, "SELECT INBOX") })
		costs("delivery", traffic{requests: 1, events: 3}, func() {
			run(writer, "APPEND INBOX {13+}\r\nSubject: hi\r\n")
			c.nodes[2].store.Hint("ada")
		})
		costs("STORE", traffic{requests: 1, events: 2}, func() {
			run(phone, "NOOP")
			run(phone, `STORE 1 +FLAGS (\Seen)`)
		})
		costs("IDLE", traffic{}, func() {
			phone.idle()
			laptop.idle()
		})
		costs("LOGOUT of the publisher", traffic{requests: 5, events: 1}, func() {
			phone.done()
			run(phone, "LOGOUT")
		})
	})
}
