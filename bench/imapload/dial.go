package main

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/network/clientconn"
)

// target names the servers and the users to log in.
type target struct {
	addrs   []string
	user    string // login name; %d stands for the number of the user
	users   int
	pass    string
	tls     bool
	x25519  bool                // TLS offers no other key exchange
	deflate *clientconn.Deflate // nil: no COMPRESS
	source  net.IP              // of connections to loopback addresses; nil: any
	timeout time.Duration
}

// Sessions for each local address, as one address has fewer than 28,000 ports to connect from.
const perAddress = 10_000

// With the socket option ipBindAddressNoPort (IP_BIND_ADDRESS_NO_PORT), the kernel chooses the
// local port during connect(2) instead of bind(2). Then connections to different destinations can
// use the same port.
const ipBindAddressNoPort = 24

// dial connects session i to addr and reads the greeting.
func (t *target) dial(i int, addr string) (*conn, error) {
	d := net.Dialer{Timeout: t.timeout}
	source := t.source
	if k := i / perAddress; k > 0 && source == nil {
		source = net.IPv4(127, 1, byte(k/250), byte(k%250+1))
	}
	if source != nil && strings.HasPrefix(addr, "127.") {
		d.LocalAddr = &net.TCPAddr{IP: source}
		d.Control = func(_, _ string, rc syscall.RawConn) error {
			return rc.Control(func(fd uintptr) {
				syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, ipBindAddressNoPort, 1)
			})
		}
	}
	nc, err := d.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &conn{nc: nc, timeout: t.timeout}
	c.deadline()
	if t.tls {
		c.nc = tls.Client(nc, t.tlsConfig())
	}
	line, err := c.read()
	if err == nil && !bytes.HasPrefix(line, []byte("* OK")) {
		err = fmt.Errorf("greeting: %s", line)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (t *target) tlsConfig() *tls.Config {
	config := &tls.Config{InsecureSkipVerify: true}
	if t.x25519 {
		config.CurvePreferences = []tls.CurveID{tls.X25519}
	}
	return config
}

// open connects session i and logs in. The sessions log in as the users in turn.
func (t *target) open(i int, addr string) (*conn, error) {
	c, err := t.dial(i, addr)
	if err != nil {
		return nil, err
	}
	user := strings.ReplaceAll(t.user, "%d", fmt.Sprint(i%t.users+1))
	err = c.cmd("LOGIN "+quote(user)+" "+quote(t.pass), nil)
	if err == nil && t.deflate != nil {
		err = c.compress(t.deflate)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// compress begins COMPRESS=DEFLATE (RFC 4978).
func (c *conn) compress(d *clientconn.Deflate) error {
	if err := c.cmd("COMPRESS DEFLATE", nil); err != nil {
		return err
	}
	c.park()
	c.nc = &deflated{Conn: c.nc, deflate: d, inflated: clientconn.NewInflater(c.nc)}
	return nil
}

// A deflated is a connection with compression.
type deflated struct {
	net.Conn
	deflate  *clientconn.Deflate
	inflated io.Reader
}

func (d *deflated) Read(p []byte) (int, error)  { return d.inflated.Read(p) }
func (d *deflated) Write(p []byte) (int, error) { return d.deflate.Compress(d.Conn.Write, p) }
