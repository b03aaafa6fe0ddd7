package main

import (
	"errors"
	"net"
	"time"

	"github.com/starling-mail/starling/e2e/proc"
)

// deviceMix has the devices of ten users, as their numbers of connections. A phone or tablet has one,
// and a desktop one for each open mailbox.
var deviceMix = [][]int{{1}, {1}, {1}, {3}, {1, 2}, {1, 5}, {4, 1}, {3, 1}, {1, 5, 1}, {3, 1, 1}}

// A client is one connection of a user's device.
type client struct {
	user    int
	device  int // among those of all users
	mailbox string
	conn    *conn
}

// population returns the clients of so many users.
func population(users int) (clients []client) {
	device := 0
	for user := range users {
		for _, connections := range deviceMix[user%len(deviceMix)] {
			for folder := range connections {
				clients = append(clients, client{user: user, device: device, mailbox: folderName(folder)})
			}
			device++
		}
	}
	return clients
}

// runPeople measures the idle connections of users with one to three devices at different addresses.
func runPeople(o *options) (report, error) {
	if o.behind == "" {
		return nil, errors.New("-behind is required")
	}
	untouched := proc.MeasureMemory(o.backendPIDs)
	clients := population(o.users)
	raiseFileLimit(uint64(len(clients)) + 1000)
	err := parallel(o.users, o.concurrency, func(user int) error { return createMailboxes(o, user) })
	if err != nil {
		return nil, err
	}
	defer closeClients(clients)
	count := float64(len(clients))

	before := proc.MeasureMemory(o.roots)
	err = parallel(len(clients), o.concurrency, func(i int) error { return clients[i].connect(o) })
	if err != nil {
		return nil, err
	}
	r := report{"clients": count}

	time.Sleep(o.settle)
	connections, err := proc.Connections(o.behind)
	if err != nil {
		return nil, err
	}
	r["memory_kib_per_session"] = float64(proc.MeasureMemory(o.roots).PSS-before.PSS) / count
	r["behind_connections"] = float64(connections)
	r["behind_memory_mib"] = float64(proc.MeasureMemory(o.backendPIDs).PSS-untouched.PSS) / 1024
	return r, nil
}

// createMailboxes creates the mailboxes of one user, directly at the server.
func createMailboxes(o *options, user int) error {
	c, err := o.openBehind(user)
	if err != nil {
		return err
	}
	defer c.close()
	for _, connections := range deviceMix[user%len(deviceMix)] {
		for folder := range connections {
			c.ensureBox(folderName(folder))
		}
	}
	_, err = c.selectBox("INBOX")
	return err
}

// openBehind logs in at the server behind the proxy, without TLS and compression.
func (o *options) openBehind(user int) (*conn, error) {
	plain := o.target
	plain.tls = false
	plain.deflate = nil
	return plain.open(user, o.behind)
}

// connect logs in from the address of c's device, and begins IDLE. All connections of a device go to
// one node.
func (c *client) connect(o *options) (err error) {
	own := *o
	own.mailbox = c.mailbox
	own.source = net.IPv4(127, 2, byte(c.device/250), byte(c.device%250+1))
	c.conn, err = own.idler(c.user, o.addrs[c.device%len(o.addrs)])
	return err
}

func closeClients(clients []client) {
	for _, c := range clients {
		if c.conn != nil {
			c.conn.close()
		}
	}
}
