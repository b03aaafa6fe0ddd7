package proxysim

import (
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// roamingDoublings turns the one small message of INBOX into roamingMessages.
	roamingDoublings = 9
	roamingMessages  = 1 << roamingDoublings
	// absence is long enough for a session without clients to end.
	absence = 5 * time.Minute
)

// A roamingUser has one password, and clients at changing addresses.
type roamingUser struct {
	*run
	t      *testing.T
	secret secret
	direct *client // has INBOX selected at the backend
}

// withRoamingUser runs a test with and without QRESYNC at the backend.
func withRoamingUser(t *testing.T, test func(*roamingUser)) {
	for name, hidden := range map[string]string{"QRESYNC": "", "CONDSTORE": "QRESYNC", "neither": withoutExtensions} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				test(newRoamingUser(t, strings.Fields(hidden)))
			})
		})
	}
}

func newRoamingUser(t *testing.T, hidden []string) *roamingUser {
	u := &roamingUser{t: t, secret: secret{user: "ada", text: "secret1"}}
	u.run = newRun(t, &scenario{
		nodes:     1,
		hidden:    hidden,
		dovecot:   true, // so each address has a credential of its own
		addresses: true,
		roundTrip: time.Millisecond,
		clients:   []profile{{secret: u.secret, mailbox: "INBOX"}},
	}, true)
	u.direct = u.writers[u.secret.account()]
	u.direct.run("SELECT INBOX")
	for range roamingDoublings {
		u.direct.run("COPY 2:* INBOX")
	}
	return u
}

// A connFrom is a connection from the address 127.0.1.host.
type connFrom struct {
	net.Conn
	host byte
}

func (c connFrom) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 1, c.host), Port: 4000}
}

// open selects INBOX from an address, and compares it with the direct connection.
func (u *roamingUser) open(host byte) *client {
	u.t.Helper()
	c := newClient()
	u.cluster.nodes[0].listener.Offer(connFrom{c.Conn, host})
	c.run("LOGIN " + u.secret.user + " " + u.secret.text)
	c.run("SELECT INBOX")
	if got, want := c.describe(), u.direct.describe(); got != want {
		u.t.Fatalf("address %d: got %s after SELECT, want %s", host, got, want)
	}
	u.compare(c)
	return c
}

func (u *roamingUser) compare(c *client) {
	u.t.Helper()
	const list = "UID FETCH 1:* (UID FLAGS)"
	got := c.run(list)
	want := u.direct.run(list)
	if got != want || !strings.Contains(got, "FLAGS") {
		u.t.Fatalf("got %.300s\nwant %.300s", got, want)
	}
}

// visit is a short session and a long absence. It returns the octets that the backend has sent.
func (u *roamingUser) visit(host byte) int64 {
	u.t.Helper()
	u.backend.octets.Store(0)
	u.open(host).run("LOGOUT")
	octets := u.backend.octets.Load()
	elapse(absence)
	return octets
}

// changeDirectly expunges two messages, flags one and adds one.
func (u *roamingUser) changeDirectly() {
	u.direct.run(`STORE 2:3 +FLAGS.SILENT (\Deleted)`)
	u.direct.run("EXPUNGE")
	u.direct.run(`STORE 2 +FLAGS.SILENT (\Flagged)`)
	u.direct.run("COPY 3 INBOX")
}

func TestNewAddressCostsNoMore(t *testing.T) {
	const slack = 4 * roamingMessages // a list of flags takes ten times as much
	for _, otherStays := range []bool{false, true} {
		t.Run(fmt.Sprint("another device stays: ", otherStays), func(t *testing.T) {
			withRoamingUser(t, func(u *roamingUser) {
				if otherStays {
					u.open(100).idle()
				}
				u.visit(1)
				known := u.visit(1)
				u.visit(2)
				for host := byte(3); host <= 6; host++ {
					if got := u.visit(host); got > known+slack {
						u.t.Errorf("address %d: got %d octets from the backend, want about %d", host, got, known)
					}
				}
			})
		})
	}
}

func TestNewAddressSeesForeignChanges(t *testing.T) {
	withRoamingUser(t, func(u *roamingUser) {
		for host := range byte(3) {
			u.visit(host)
			u.changeDirectly()
		}
	})
}

// TestNewAddressWithNewPassword also returns to the first password, whose trackers are still there.
func TestNewAddressWithNewPassword(t *testing.T) {
	withRoamingUser(t, func(u *roamingUser) {
		for host, password := range []string{"secret1", "secret2", "secret1"} {
			u.secret.text = password
			u.backend.locked(func() { u.backend.secrets = map[string]secret{password: u.secret} })
			u.visit(byte(host))
			u.changeDirectly()
		}
	})
}

// TestDevicesTakeTurns lets each device return from a new address while the other one is connected.
func TestDevicesTakeTurns(t *testing.T) {
	withRoamingUser(t, func(u *roamingUser) {
		earlier := u.open(0)
		for host := byte(1); host <= 5; host++ {
			u.changeDirectly()
			later := u.open(host)
			earlier.run("NOOP")
			u.compare(earlier)
			earlier.run("LOGOUT")
			elapse(absence)
			earlier = later
		}
	})
}

// TestKnownAddressGetsNoOlderTracker: another device's tracker may have missed a restore of the backend.
func TestKnownAddressGetsNoOlderTracker(t *testing.T) {
	withRoamingUser(t, func(u *roamingUser) {
		visitTogether := func(hosts ...byte) map[byte]mailbox.ID {
			trackers := map[byte]mailbox.ID{}
			var clients []*client
			for _, host := range hosts {
				clients = append(clients, u.open(host))
				trackers[host] = u.latestTracker()
			}
			for _, c := range clients {
				c.run("LOGOUT")
			}
			elapse(absence)
			return trackers
		}
		first := visitTogether(1, 2)
		if again := visitTogether(2, 1); !maps.Equal(again, first) {
			u.t.Errorf("in another order: got the trackers %v, want %v", again, first)
		}
		if got := visitTogether(3, 1)[1]; got == first[1] || got == first[2] {
			u.t.Error("got an earlier tracker after a new address has taken the own one, want a new tracker")
		}
	})
}

// TestNewAddressBesideStalledClient ends a session whose client still has its view open.
func TestNewAddressBesideStalledClient(t *testing.T) {
	withRoamingUser(t, func(u *roamingUser) {
		stalled := u.open(1)
		credential := u.cluster.nodes[0].latestCredential().(*connpool.Credential)
		stalledTracker := u.latestTracker()
		stalled.SetStuck(true)
		stalled.send("UID FETCH 1:* (UID FLAGS)")
		elapse(time.Second)

		u.backend.locked(func() { delete(u.backend.secrets, u.secret.text) })
		u.backend.restart(0)
		for credential.Valid() {
			elapse(10 * time.Millisecond)
		}
		u.backend.locked(func() { u.backend.secrets[u.secret.text] = u.secret })
		u.changeDirectly()

		u.open(2)
		if stalled.Closed() {
			u.t.Fatal("the stalled client was closed; want it open during the next login")
		}
		if u.latestTracker() == stalledTracker {
			u.t.Error("got the tracker of the stalled client, want another")
		}

		stalled.SetStuck(false)
		elapse(absence)
		u.open(3)
		if u.latestTracker() != stalledTracker {
			u.t.Error("got another tracker, want that of the client that has left")
		}
	})
}

// latestTracker returns the ID under which the latest login tracks INBOX.
func (u *roamingUser) latestTracker() mailbox.ID {
	n := u.cluster.nodes[0]
	credential := n.latestCredential()
	remote := n.store.Traits(upstream.AccountID(backendName, u.secret.user), credential).Backend
	return remote.TrackedID(n.mailboxID(credential, u.secret.user, "INBOX"))
}
