package postgres

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"
)

var errNewPrimary = errors.New("another database server has become the primary")

// sockets are the network connections that the pool has opened while one server was the primary.
// When another server takes over, they are closed at once: the old one may be frozen, or may still
// accept writes.
type sockets struct {
	ctx context.Context // ends with closeAll
	end context.CancelFunc

	mu   sync.Mutex
	open map[*socket]bool
}

type socket struct {
	net.Conn
	set     *sockets
	greeted atomic.Bool // the store has accepted the server at the other end
}

func newSockets() *sockets {
	set := &sockets{open: make(map[*socket]bool)}
	set.ctx, set.end = context.WithCancel(context.Background())
	return set
}

// dialer returns a function that adds its connections to the set, and fails after closeAll. The
// driver also uses it to cancel a statement, and would wait 15 s for a frozen server.
func (set *sockets) dialer(dial pgconn.DialFunc) pgconn.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if set.ctx.Err() != nil {
			return nil, errNewPrimary
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(set.ctx, cancel)()
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		set.mu.Lock()
		defer set.mu.Unlock()
		if set.ctx.Err() != nil {
			c.Close()
			return nil, errNewPrimary
		}
		s := &socket{Conn: c, set: set}
		set.open[s] = true
		return s, nil
	}
}

// alive reports whether the primary has kept any of the sockets open.
func (set *sockets) alive() bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	for s := range set.open {
		if s.greeted.Load() && s.intact() {
			return true
		}
	}
	return false
}

func (set *sockets) closeAll() {
	set.mu.Lock()
	defer set.mu.Unlock()
	set.end()
	for s := range set.open {
		s.Conn.Close()
	}
}

// Close implements net.Conn.
func (s *socket) Close() error {
	s.set.mu.Lock()
	delete(s.set.open, s)
	s.set.mu.Unlock()
	return s.Conn.Close()
}

// socketOf returns the socket of one of the pool's connections.
func socketOf(c *pgconn.PgConn) *socket {
	if t, ok := c.Conn().(*tls.Conn); ok {
		return t.NetConn().(*socket)
	}
	return c.Conn().(*socket)
}

func (s *socket) intact() bool { return intact(s.Conn) }

// intact reports whether a connection is open and has no unread data from the server. It only asks
// the operating system, and does not wait.
func intact(c net.Conn) bool {
	system, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := system.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		var b [1]byte
		_, _, e := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		ok = e == syscall.EAGAIN // otherwise the connection has data, an end or an error
	})
	return ok && err == nil
}
