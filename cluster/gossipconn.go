package cluster

import (
	"errors"
	"net"
)

// maxGossip is the largest number of bytes read from one gossip connection. On such a connection,
// nodes exchange at most some 700 bytes for each member, or one message. memberlist itself would
// buffer 20 MB before it checks the key.
const maxGossip = 2 << 20

var errGossip = errors.New("too many bytes on one gossip connection")

// An inboundGossipConn is a connection that another node, or an outsider, has opened for gossip.
type inboundGossipConn struct {
	net.Conn
	left  int // bytes that may still be read
	limit *connLimit
}

// Read implements net.Conn.
func (g *inboundGossipConn) Read(p []byte) (int, error) {
	if g.left == 0 {
		return 0, errGossip
	}
	n, err := g.Conn.Read(p[:min(len(p), g.left)])
	g.left -= n
	return n, err
}

// Close implements net.Conn.
func (g *inboundGossipConn) Close() error {
	g.limit.remove(g.Conn)
	return g.Conn.Close()
}

// StreamCh implements memberlist.Transport.
func (t *gossipTransport) StreamCh() <-chan net.Conn { return t.conns }

// receive passes connections to memberlist until the transport is down. It limits the number of
// open connections by closing the oldest ones, because memberlist itself has no limit.
func (t *gossipTransport) receive() {
	var open connLimit
	for {
		select {
		case c := <-t.NetTransport.StreamCh():
			open.add(c)
			g := &inboundGossipConn{Conn: c, left: maxGossip, limit: &open}
			select {
			case t.conns <- g:
			case <-t.ctx.Done():
				g.Close()
			}
		case <-t.down.Done():
			return
		}
	}
}

// Shutdown implements memberlist.Transport. It waits for memberlist's accepting goroutine, which in
// turn may wait until the method receive takes the last connection. So receive must run until that
// goroutine has ended.
func (t *gossipTransport) Shutdown() error {
	defer t.end()
	return t.NetTransport.Shutdown()
}
