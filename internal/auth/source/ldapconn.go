package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/starling-mail/starling/internal/auth"
)

// ldapAnswer is the largest number of bytes that a server may send for one question.
const ldapAnswer = 1 << 20

// An ldapConn is a connection to an LDAP server. At most one goroutine uses it at a time.
type ldapConn struct {
	*ldap.Conn
	socket         *socket
	boundForSearch bool // the connection is bound with the credentials for searches
	used           time.Time
}

// A socket limits the size of answers, since package ldap reads any length.
type socket struct {
	net.Conn
	left atomic.Int64 // bytes that the server may still send
}

// Read implements net.Conn.
func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if s.left.Add(-int64(n)) < 0 {
		return 0, fmt.Errorf("the answer is larger than %d bytes", ldapAnswer)
	}
	return n, err
}

// use calls ask with a connection. The connection is kept for later if it still works. If a kept
// connection turns out to be broken, or a server gives no verdict, use tries again with a new
// connection to each server, beginning with the one that worked last.
func (d *LDAP) use(ctx context.Context, ask func(*ldapConn) error) error {
	n := len(d.o.URLs)
	if c := d.kept(); c != nil {
		turn, cancel := share(ctx, n)
		err := d.try(turn, c, ask)
		timedOut := errors.Is(turn.Err(), context.DeadlineExceeded)
		cancel()
		if timedOut {
			d.closeIdle() // a firewall may have forgotten them too, and each would cost a login
		}
		if !isBroken(err) || ctx.Err() != nil {
			return err
		}
	}
	var faults []error
	first := int(d.preferred.Load())
	for i := range n {
		at := (first + i) % n
		turn, cancel := share(ctx, n-i)
		c, err := d.dial(turn, d.o.URLs[at])
		if err == nil {
			err = d.try(turn, c, ask)
		}
		cancel()
		if !isBroken(err) {
			d.preferred.Store(int32(at))
			return err
		}
		faults = append(faults, fmt.Errorf("%s: %w", d.o.URLs[at], err))
	}
	return errors.Join(faults...)
}

// share returns a context for the work with one server. The untried servers, including this one,
// share the remaining time of ctx equally, so a server that does not answer leaves time for the
// others.
func share(ctx context.Context, untried int) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok || untried < 2 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Until(deadline)/time.Duration(untried))
}

// kept returns an idle connection, or nil if there is none.
func (d *LDAP) kept() *ldapConn {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.idle) > 0 {
		c := d.idle[len(d.idle)-1]
		d.idle = d.idle[:len(d.idle)-1]
		if !c.IsClosing() && time.Since(c.used) < maxIdle {
			return c
		}
		c.Close()
	}
	return nil
}

// try calls ask with a connection, until ctx ends.
func (d *LDAP) try(ctx context.Context, c *ldapConn, ask func(*ldapConn) error) (err error) {
	c.socket.left.Store(ldapAnswer)
	stop := context.AfterFunc(ctx, func() { c.socket.Close() })
	defer func() {
		if p := recover(); p != nil { // package ldap does not check the form of every answer
			err = fmt.Errorf("the server's answer is malformed: %v", p)
			c.socket.Close()
		}
		inTime := stop()
		if !inTime || isBroken(err) {
			c.Close()
			return
		}
		c.used = time.Now()
		d.mu.Lock()
		defer d.mu.Unlock()
		d.idle = append(d.idle, c)
	}()
	return ask(c)
}

// isBroken reports whether an error is no verdict on the user, so that the next server must be asked.
func isBroken(err error) bool {
	verdicts := []error{ErrUnknown, ErrRefused, errEntry, auth.ErrCredentials, auth.ErrDisabled, auth.ErrExpired}
	return err != nil && !slices.ContainsFunc(verdicts, func(verdict error) bool { return errors.Is(err, verdict) })
}

// dial connects to one server.
func (d *LDAP) dial(ctx context.Context, address string) (*ldapConn, error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	defaultPorts := map[string]string{"ldap": ldap.DefaultLdapPort, "ldaps": ldap.DefaultLdapsPort}
	port := cmp.Or(u.Port(), defaultPorts[u.Scheme])
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), port))
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { nc.Close() })
	defer stop()
	s := &socket{Conn: nc}
	s.left.Store(ldapAnswer)
	config := d.o.TLS.Clone()
	config.ServerName = u.Hostname()
	if d.o.RenewedRoots != nil {
		config.RootCAs = d.o.RenewedRoots()
	}
	c := &ldapConn{socket: s, boundForSearch: d.o.BindDN == ""} // a new connection is anonymous
	var stream net.Conn = s
	if u.Scheme == "ldaps" {
		secure := tls.Client(s, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			nc.Close()
			return nil, err
		}
		stream = secure
	}
	c.Conn = ldap.NewConn(stream, u.Scheme == "ldaps")
	c.Start()
	if d.o.StartTLS {
		if err := c.StartTLS(config); err != nil {
			c.Close()
			return nil, fmt.Errorf("StartTLS: %w", err)
		}
	}
	return c, nil
}
