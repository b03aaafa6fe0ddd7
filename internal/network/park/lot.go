package park

import (
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// DefaultTick is the default precision of deadlines.
const DefaultTick = 250 * time.Millisecond

// A Lot holds parked connections. A server needs only one Lot. Any goroutine may call its methods.
type Lot struct {
	poller  poller
	wheel   wheel
	workers workers
	parks   atomic.Uint32 // numbers all Parks of all Spots, see Spot.state
}

// NewLot returns an empty Lot. Deadlines are rounded up to whole ticks; 0 means DefaultTick. Before
// the first socket, a Lot has no goroutine and no descriptor.
func NewLot(tick time.Duration) *Lot {
	if tick <= 0 {
		tick = DefaultTick
	}
	l := &Lot{workers: workers{next: make(chan wakeUp), closed: make(chan struct{})}}
	l.wheel.tick = tick
	l.wheel.start = time.Now()
	return l
}

// Close stops the Lot and waits until no goroutine polls sockets any more. Close all Spots first:
// afterwards, only Wake can wake a parked Spot, not its client or its deadline.
func (l *Lot) Close() error {
	l.wheel.close()
	l.workers.close()
	return l.poller.close()
}

// Spot returns a Spot for c. It is not parked, so the caller is the owner. Each wake-up calls the
// function wake on a goroutine of its own.
//
// If c is a socket (a syscall.Conn), it is polled. The same holds if c wraps a socket and returns
// it from a method NetConn() net.Conn, as *tls.Conn does. NetConn must return nil if the wrapper
// must not see timeouts, or if it may hold input that reading until the deadline does not return.
// No other goroutine may read from c.
func (l *Lot) Spot(c net.Conn, wake func(Reason)) *Spot {
	s := &Spot{lot: l, wake: wake}
	s.attach(c)
	return s
}

// socketOf returns the socket below c, or nil.
func socketOf(c net.Conn) syscall.Conn {
	for {
		switch t := c.(type) {
		case syscall.Conn:
			return t
		case interface{ NetConn() net.Conn }:
			c = t.NetConn()
		default: // also if c is nil
			return nil
		}
	}
}
