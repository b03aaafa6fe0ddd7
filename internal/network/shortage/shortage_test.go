package shortage

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestIs(t *testing.T) {
	for cause, want := range map[syscall.Errno]bool{
		syscall.EMFILE:        true,
		syscall.EADDRNOTAVAIL: true,
		syscall.ECONNREFUSED:  false,
	} {
		err := &net.OpError{Op: "dial", Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 143}, Err: cause}
		if got := Is(errors.Join(err)); got != want {
			t.Errorf("%v: got %t, want %t", err, got, want)
		}
	}
}
