package nonblock

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

func connect(t *testing.T) (s *Socket, peer net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	peer, err = net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	own, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		own.Close()
		peer.Close()
	})
	return New(own), peer
}

func TestRead(t *testing.T) {
	s, peer := connect(t)
	p := make([]byte, 10)
	if n, err := s.Read(p); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("without input: got %d, %v; want a timeout", n, err)
	}
	peer.Write([]byte("abc"))
	peer.Close()
	var got []byte
	testwait.Until(t, "the input has ended", func() bool {
		s.ExpectInput()
		n, err := s.Read(p)
		got = append(got, p[:n]...)
		return err == io.EOF
	})
	if string(got) != "abc" {
		t.Errorf("got %q, want abc", got)
	}
}

// fill writes until there is a backlog, and once more. It returns all bytes.
func fill(t *testing.T, s *Socket) (all []byte) {
	random := rand.NewChaCha8([32]byte{})
	for last := false; !last; {
		last = s.Backlogged()
		p := make([]byte, 100_000)
		random.Read(p)
		if n, err := s.Write(p); n != len(p) || err != nil {
			t.Fatalf("got %d, %v; want %d", n, err, len(p))
		}
		all = append(all, p...)
	}
	return all
}

func TestFlush(t *testing.T) {
	s, peer := connect(t)
	want := fill(t, s)
	received := make(chan []byte)
	go func() {
		got, _ := io.ReadAll(peer)
		received <- got
	}()
	if err := s.Flush(0); err != nil || s.Backlogged() {
		t.Fatalf("got %v, and Backlogged is %v; want neither", err, s.Backlogged())
	}
	s.Close()
	if got := <-received; !bytes.Equal(got, want) {
		t.Errorf("got %d bytes, want the %d that were written", len(got), len(want))
	}
}

func TestFlushTimeoutCloses(t *testing.T) {
	s, _ := connect(t)
	var err error
	for err == nil { // the system's buffers grow for a while
		fill(t, s)
		err = s.Flush(time.Millisecond)
	}
	if _, later := s.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) || later == nil {
		t.Errorf("got %v, and then %v; want a timeout, and then an error", err, later)
	}
}
