package fence

import (
	"errors"
	"io"
	"net"
	"testing"
)

// TestConn: the server gets nothing after the right has ended, and sees the end of the connection.
func TestConn(t *testing.T) {
	client, server := net.Pipe()
	received := make(chan []byte)
	go func() {
		b, _ := io.ReadAll(server)
		received <- b
	}()
	var lost error
	c := Conn(client, func() error { return lost })
	if _, err := io.WriteString(c, "early"); err != nil {
		t.Fatal(err)
	}
	lost = errors.New("lost")
	if n, err := io.WriteString(c, "late"); n != 0 || err != lost {
		t.Errorf("wrote %d bytes, %v", n, err)
	}
	if got := string(<-received); got != "early" {
		t.Errorf("the server got %q", got)
	}
}

func TestNoFence(t *testing.T) {
	client, _ := net.Pipe()
	if Conn(client, nil) != client {
		t.Error("a connection without a check is wrapped")
	}
}

// TestSocket: behind the fence, a TCP connection keeps its two halves and its descriptor.
func TestSocket(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c := Conn(client, func() error { return nil }).(*conn)
	defer c.Close()
	if _, err := c.SyscallConn(); err != nil {
		t.Error(err)
	}
	if err := c.CloseWrite(); err != nil {
		t.Fatal(err)
	}

	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	io.Copy(io.Discard, server)
	io.WriteString(server, "bye")
	server.Close()
	if answer, err := io.ReadAll(c); string(answer) != "bye" {
		t.Errorf("after CloseWrite: %q, %v", answer, err)
	}
}
