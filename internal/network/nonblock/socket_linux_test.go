package nonblock

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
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

func TestBacklogIsLimited(t *testing.T) {
	s, _ := connect(t)
	fill(t, s)
	if _, err := s.Write(make([]byte, maxBacklog-len(s.backlog))); err != nil {
		t.Errorf("up to the limit: got %v", err)
	}
	if n, err := s.Write([]byte{0}); n != 0 || err != errBacklog {
		t.Errorf("beyond the limit: got %d, %v; want %v", n, err, errBacklog)
	}
}

func TestReadsTakeTurns(t *testing.T) {
	s, peer := connect(t)
	peer.Write([]byte("ab"))
	p := make([]byte, 1)
	testwait.Until(t, "the input has arrived", func() bool {
		s.ExpectInput()
		s.turn = maxTurn - 1
		n, _ := s.Read(p)
		return n == 1
	})
	if n, err := s.Read(p); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after the turn: got %d, %v; want a timeout", n, err)
	}
	s.ExpectInput()
	if n, err := s.Read(p); n != 1 || p[0] != 'b' {
		t.Errorf("in the next turn: got %q, %v; want b", p[:n], err)
	}
}

func TestBroken(t *testing.T) {
	s, peer := connect(t)
	peer.(*net.TCPConn).CloseWrite()
	testwait.Until(t, "the input has ended", func() bool {
		s.ExpectInput()
		_, err := s.Read(make([]byte, 1))
		return err == io.EOF
	})
	if s.Broken() {
		t.Error("a half-closed connection is broken")
	}
	peer.(*net.TCPConn).SetLinger(0)
	peer.Close()
	testwait.Until(t, "the connection is broken", s.Broken)
}

func TestFlushWhile(t *testing.T) {
	s, peer := connect(t)
	want := fill(t, s)
	received := make(chan []byte, 1)
	read := sync.OnceFunc(func() {
		go func() {
			got, _ := io.ReadAll(io.LimitReader(peer, int64(len(want))))
			received <- got
		}()
	})
	err := s.FlushWhile(time.Millisecond, func() bool {
		read()
		return true
	})
	read()
	if got := <-received; err != nil || !bytes.Equal(got, want) {
		t.Fatalf("got %d bytes, %v; want %d", len(got), err, len(want))
	}

	for err == nil { // the system may find room for some more
		fill(t, s)
		err = s.FlushWhile(time.Millisecond, func() bool { return false })
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("an unwanted flush: got %v, want a timeout", err)
	}
}
