package clientconn

import (
	"crypto/tls"
	"net"
	"sync"
	"testing"
)

// TestTurns makes many handshakes with a single turn, while clients that send nothing, half of a
// message or garbage are connected too. All turns are free at the end.
func TestTurns(t *testing.T) {
	pair := writePair(t, t.TempDir(), "localhost", 1)
	cert, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	o := &Options{Turns: make(Turns, 1)}
	config := &tls.Config{Certificates: []tls.Certificate{cert}}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var servers sync.WaitGroup
	defer servers.Wait()
	serve := func() (client net.Conn, outcome chan error) {
		client, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		nc, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		c, err := Accept(nc, o)
		if err != nil {
			t.Fatal(err)
		}
		outcome = make(chan error, 1)
		servers.Go(func() {
			defer c.Close()
			err := c.StartTLS(t.Context(), config, 0)
			outcome <- err
			if err == nil {
				c.Read(make([]byte, 1)) // until the client has closed the connection
			}
		})
		return client, outcome
	}

	silent, _ := serve()
	defer silent.Close()
	half, _ := serve()
	defer half.Close()
	half.Write([]byte{22, 3, 1, 1, 0, 1})
	garbage, refused := serve()
	defer garbage.Close()
	garbage.Write([]byte("a LOGIN alice secret\r\n"))
	if err := <-refused; err == nil {
		t.Error("garbage was accepted as a handshake")
	}
	var clients sync.WaitGroup
	for range 20 {
		nc, outcome := serve()
		clients.Go(func() {
			client := tls.Client(nc, &tls.Config{InsecureSkipVerify: true})
			defer client.Close()
			if err := client.Handshake(); err != nil {
				t.Error("client:", err)
			}
			if err := <-outcome; err != nil {
				t.Error("server:", err)
			}
		})
	}
	clients.Wait()
	if n := len(o.Turns); n > 0 {
		t.Errorf("%d turns are still taken", n)
	}
}
