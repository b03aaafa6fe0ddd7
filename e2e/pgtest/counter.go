//go:build unix

package pgtest

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync"
)

// maxMessage limits the size of one message in the protocol of PostgreSQL, in bytes.
const maxMessage = 1 << 30

// A Counter forwards connections to a server, and records the statements that the clients send. Its
// methods may be called concurrently.
type Counter struct {
	server *Server
	ln     net.Listener
	wg     sync.WaitGroup

	mu    sync.Mutex
	trips []Trip
	conns map[net.Conn]bool // nil after Close
}

// A Trip is a round trip: the statements that a client sent together before it read the results.
type Trip []string

// Count starts a Counter for the server on a free loopback port.
func (s *Server) Count() (*Counter, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	c := &Counter{server: s, ln: ln, conns: make(map[net.Conn]bool)}
	c.wg.Go(c.accept)
	return c, nil
}

// URL is like Server.URL, but the connections go through the Counter.
func (c *Counter) URL(database string) string {
	u, err := url.Parse(c.server.URL(database))
	if err != nil {
		panic(err) // the server has just formatted it
	}
	u.Host = c.ln.Addr().String()
	return u.String()
}

// Take returns the round trips since the last call. A round trip is recorded before the server
// receives it, so Take returns every round trip that a client has completed. Round trips that only
// prepare statements are left out: each connection makes them once.
func (c *Counter) Take() []Trip {
	c.mu.Lock()
	defer c.mu.Unlock()
	trips := c.trips
	c.trips = nil
	return trips
}

// Close closes all connections.
func (c *Counter) Close() error {
	err := c.ln.Close()
	c.mu.Lock()
	conns := c.conns
	c.conns = nil
	c.mu.Unlock()
	for nc := range conns {
		nc.Close()
	}
	c.wg.Wait()
	return err
}

func (c *Counter) accept() {
	for {
		client, err := c.ln.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", c.server.Addr())
		if err != nil {
			client.Close()
			continue
		}
		if !c.keep(client, server) {
			return
		}
		c.wg.Go(func() {
			defer c.drop(client, server)
			io.Copy(client, server) // an error ends the connection
		})
		c.wg.Go(func() {
			defer c.drop(client, server)
			c.forward(server, client)
		})
	}
}

// keep records open connections. If the Counter is closed, it closes them and returns false.
func (c *Counter) keep(conns ...net.Conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, nc := range conns {
		if c.conns == nil {
			nc.Close()
			continue
		}
		c.conns[nc] = true
	}
	return c.conns != nil
}

func (c *Counter) drop(conns ...net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, nc := range conns {
		nc.Close()
		delete(c.conns, nc)
	}
}

// forward copies a client's messages to the server and records the statements in them. The first
// message has no type.
func (c *Counter) forward(server io.Writer, client io.Reader) error {
	r, w := bufio.NewReader(client), bufio.NewWriter(server)
	prepared := make(map[string]string) // SQL by the statement's name
	var trip Trip
	for first := true; ; first = false {
		kind := byte(0)
		if !first {
			var err error
			if kind, err = r.ReadByte(); err != nil {
				return err
			}
			w.WriteByte(kind)
		}
		var size [4]byte
		if _, err := io.ReadFull(r, size[:]); err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(size[:])
		if n < 4 || n > maxMessage {
			return fmt.Errorf("message of %d bytes", n)
		}
		body := make([]byte, n-4)
		if _, err := io.ReadFull(r, body); err != nil {
			return err
		}
		end := false // of the round trip
		switch kind {
		case 'P': // Parse: name and SQL
			name, rest, _ := bytes.Cut(body, []byte{0})
			sql, _, _ := bytes.Cut(rest, []byte{0})
			prepared[string(name)] = string(sql)
		case 'B': // Bind: names of the portal and the statement
			_, rest, _ := bytes.Cut(body, []byte{0})
			name, _, _ := bytes.Cut(rest, []byte{0})
			trip = append(trip, prepared[string(name)])
		case 'Q': // Query: SQL without parameters
			trip, end = append(trip, string(bytes.TrimSuffix(body, []byte{0}))), true
		case 'S': // Sync
			end = true
		}
		if end && len(trip) > 0 {
			c.mu.Lock()
			c.trips = append(c.trips, trip)
			c.mu.Unlock()
			trip = nil
		}
		w.Write(size[:])
		w.Write(body)
		if r.Buffered() == 0 {
			if err := w.Flush(); err != nil {
				return err
			}
		}
	}
}
