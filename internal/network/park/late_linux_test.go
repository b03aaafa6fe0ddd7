package park

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A late event must not wake a new connection that has got the descriptor and the index of a closed
// one. Nor may it wake its own connection if that has parked again since.
func TestLateEvent(t *testing.T) {
	l := openLot(t, 0)
	_, server := loopback(t)
	old := newParking(t, l, server)
	old.Park(time.Time{})
	late, number := old.slot, l.parks.Load()
	old.Wake()
	old.expect(Woken)
	old.Park(time.Time{})
	deliver(l, late, number)
	descriptor := descriptorOf(t, server)

	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	old.expectAsleep()
	server.Close() // gets the lowest free descriptor
	next, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	p := newParking(t, l, next)
	p.Park(time.Time{})
	if p.slot != late || descriptorOf(t, next.(*net.TCPConn)) != descriptor {
		t.Skip("the next connection got another descriptor or place")
	}
	deliver(l, late, number)
	deliver(l, late, 0)
	select {
	case r := <-p.woken:
		t.Fatalf("woken by a late event: %v", r)
	default:
	}
	send(t, client, "x")
	p.expect(Readable)
}

// deliver passes an event to the poller, like the kernel. It is for the Park with this number of
// the Spot at the index slot.
func deliver(l *Lot, slot, number uint32) {
	l.poller.dispatch([]unix.EpollEvent{{Events: unix.EPOLLIN, Fd: int32(slot), Pad: int32(number)}}, nil)
}

func descriptorOf(t *testing.T, c *net.TCPConn) (fd uintptr) {
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if err := raw.Control(func(n uintptr) { fd = n }); err != nil {
		t.Fatal(err)
	}
	return fd
}

// A withdrawing connection offers its socket until withdrawn is set, as a stream does until COMPRESS.
type withdrawing struct {
	net.Conn
	withdrawn bool
}

func (w *withdrawing) NetConn() net.Conn {
	if w.withdrawn {
		return nil
	}
	return w.Conn
}

// A socket that stayed in the set would keep the poller busy, and wake the next Spot with its index.
func TestSwitchRemovesAWithdrawnSocket(t *testing.T) {
	l := openLot(t, 0)
	_, server := loopback(t)
	stream := &withdrawing{Conn: server}
	p := newParking(t, l, stream)
	stream.withdrawn = true
	if err := p.Switch(stream); err != nil {
		t.Fatal(err)
	}
	err := unix.EpollCtl(l.poller.set, unix.EPOLL_CTL_DEL, int(descriptorOf(t, server)), nil)
	if err != unix.ENOENT {
		t.Errorf("removing the socket again: %v, want ENOENT", err)
	}
}
