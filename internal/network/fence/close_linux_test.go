package fence

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCloseLimitsResending looks at the socket through a second descriptor, which keeps it open.
func TestCloseLimitsResending(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	second, err := nc.(*net.TCPConn).File()
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	if err := Conn(nc, func() error { return nil }).Close(); err != nil {
		t.Fatal(err)
	}
	if got, err := unix.GetsockoptInt(int(second.Fd()), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT); got != resendMillis {
		t.Errorf("the limit is %d ms (%v)", got, err)
	}
}
