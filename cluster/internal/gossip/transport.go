package gossip

import (
	"context"
	"log"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/starling-mail/starling/cluster/internal/connlimit"
	"github.com/starling-mail/starling/internal/telemetry/datagrams"
)

// A transport is memberlist's NetTransport, except that its connections end with ctx.
// Otherwise Close would have to wait for their timeouts.
type transport struct {
	*memberlist.NetTransport
	ctx   context.Context
	conns chan net.Conn // connections that receive passes to memberlist

	packets   chan *memberlist.Packet // that receivePackets passes to memberlist
	datagrams datagrams.Counter

	// down is a context that ends when no more connections can arrive. Shutdown ends it by calling
	// the function end.
	down context.Context
	end  context.CancelFunc
}

func newTransport(ctx context.Context, bound netip.AddrPort, logger *log.Logger) (*transport, error) {
	config := &memberlist.NetTransportConfig{
		BindAddrs: []string{bound.Addr().String()},
		BindPort:  int(bound.Port()),
		Logger:    logger,
	}
	t, err := memberlist.NewNetTransport(config)
	// A port that is free for TCP may be in use for UDP. So try some further ports.
	for try := 0; err != nil && bound.Port() == 0 && try < 10; try++ {
		t, err = memberlist.NewNetTransport(config)
	}
	down, end := context.WithCancel(context.Background())
	return &transport{
		NetTransport: t,
		ctx:          ctx,
		conns:        make(chan net.Conn),
		packets:      make(chan *memberlist.Packet),
		down:         down,
		end:          end,
	}, err
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout}
	c, err := d.DialContext(t.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	// memberlist sets no deadline for a reliable message.
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		c.Close()
		return nil, err
	}
	return &outboundConn{Conn: c, release: context.AfterFunc(t.ctx, func() { c.Close() })}, nil
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.conns }

// receive passes connections to memberlist until the transport is down. It limits the number of
// open connections by closing the oldest ones, because memberlist itself has no limit.
func (t *transport) receive() {
	var open connlimit.List
	for {
		select {
		case c := <-t.NetTransport.StreamCh():
			open.Add(c)
			g := &inboundConn{Conn: c, left: maxInput, limit: &open}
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
func (t *transport) Shutdown() error {
	defer t.end()
	return t.NetTransport.Shutdown()
}

// A keptTransport outlives the memberlist that uses it.
type keptTransport struct{ *transport }

// Shutdown implements memberlist.Transport.
func (keptTransport) Shutdown() error { return nil }
