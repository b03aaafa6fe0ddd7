package nonblock

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// fullSocket returns a connection whose buffers are full, and its other end.
func fullSocket(t *testing.T) (sender, receiver net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	sender, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sender.Close() })
	receiver, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { receiver.Close() })
	_, err = WriteSlowly(sender, make([]byte, 64<<20), 100*time.Millisecond)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("a receiver that does not read: got %v, want a timeout", err)
	}
	return sender, receiver
}

func TestWriteSlowly(t *testing.T) {
	sender, receiver := fullSocket(t)
	result := make(chan error, 1)
	go func() {
		_, err := WriteSlowly(sender, make([]byte, 100), 2*time.Second)
		result <- err
	}()
	// This makes room, but too little to wake the writer.
	if _, err := io.CopyN(io.Discard, receiver, 512<<10); err != nil {
		t.Fatal(err)
	}
	if err := <-result; err != nil {
		t.Errorf("a receiver that reads a little: %v", err)
	}
}
