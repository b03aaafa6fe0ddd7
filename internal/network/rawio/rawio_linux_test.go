package rawio

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// pair returns both ends of a TCP connection.
func pair(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	near, err = net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	far, err = listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		near.Close()
		far.Close()
	})
	near.SetDeadline(time.Now().Add(time.Minute))
	far.SetDeadline(time.Now().Add(time.Minute))
	return near, far
}

// causeOf returns an error without its addresses.
func causeOf(err error) string {
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e.Op + ": " + e.Err.Error()
	}
	if err == nil {
		return "no error"
	}
	return err.Error()
}

func TestReadIsLikeOrdinaryRead(t *testing.T) {
	situations := map[string]func(near, far *net.TCPConn){
		"input":           func(_, far *net.TCPConn) { go far.Write([]byte("hello")) },
		"half-close":      func(_, far *net.TCPConn) { go far.CloseWrite() },
		"closed":          func(near, _ *net.TCPConn) { near.Close() },
		"closed in wait":  func(near, _ *net.TCPConn) { go near.Close() },
		"future deadline": func(near, _ *net.TCPConn) { near.SetReadDeadline(time.Now().Add(time.Millisecond)) },
		"input after the deadline": func(near, far *net.TCPConn) {
			far.Write([]byte("hello"))
			near.SetReadDeadline(time.Unix(1, 0))
		},
		"reset": func(_, far *net.TCPConn) {
			far.SetLinger(0)
			far.Close()
		},
	}
	for name, arrange := range situations {
		result := func(read func(net.Conn, []byte) (int, error)) string {
			near, far := pair(t)
			arrange(near, far)
			buffer := make([]byte, 10)
			n, err := read(near, buffer)
			return string(buffer[:n]) + ", " + causeOf(err)
		}
		got := result(Read)
		want := result(net.Conn.Read)
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// TryWrite returns although nobody reads, and its counts are exact.
func TestTryWriteToFullSocket(t *testing.T) {
	near, far := pair(t)
	near.SetWriteBuffer(16 << 10)
	far.SetReadBuffer(64 << 10)
	data := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(data)
	rest := data
	for {
		n, err := TryWrite(near, rest)
		if err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			break
		}
		rest = rest[n:]
	}
	if len(rest) == 0 {
		t.Fatal("the socket has taken everything")
	}
	near.SetWriteBuffer(1 << 20)
	go func() {
		near.Write(rest)
		near.CloseWrite()
	}()
	got, err := io.ReadAll(far)
	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("other data has arrived: %d of %d bytes, %v", len(got), len(data), err)
	}
}

func TestPoll(t *testing.T) {
	near, far := pair(t)
	expect := func(situation string, events int16, want bool) {
		t.Helper()
		ready, err := Poll(near, events)
		if err != nil || ready != want {
			t.Errorf("%s: got %t, %v, want %t", situation, ready, err, want)
		}
	}
	expect("silence", unix.POLLIN|unix.POLLRDHUP, false)

	far.Write([]byte("ab"))
	near.Read(make([]byte, 1))
	expect("unread input", unix.POLLIN, true)
	expect("unread input is no hang-up", unix.POLLRDHUP, false)

	far.CloseWrite()
	io.ReadAll(near)
	expect("half-close", unix.POLLRDHUP, true)
	expect("a half-close is no error", 0, false)

	near.Close()
	if _, err := Poll(near, 0); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	pipe, _ := net.Pipe()
	if _, err := Poll(pipe, 0); err == nil {
		t.Error("a pipe was polled")
	}
}
