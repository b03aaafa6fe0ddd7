package clientconn

import (
	"io"
	"net"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestAcknowledgeNow talks with a client until the system delays its acknowledgements, and checks
// that AcknowledgeNow ends the delay.
func TestAcknowledgeNow(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	socket, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	c, err := Accept(socket, &Options{})
	if err != nil {
		t.Fatal(err)
	}
	raw, err := socket.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	immediate := func() (on bool) {
		if e := raw.Control(func(fd uintptr) {
			var n int
			n, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK)
			on = n != 0
		}); e != nil || err != nil {
			t.Fatal(e, err)
		}
		return on
	}
	for exchanges := 0; immediate(); exchanges++ {
		if exchanges == 1000 {
			t.Fatal("the system never delays acknowledgements")
		}
		for _, way := range [][2]io.ReadWriter{{client, c}, {c, client}} {
			if _, err := way[0].Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(way[1], make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.AcknowledgeNow()
	if !immediate() {
		t.Error("acknowledgements are still delayed")
	}
}
