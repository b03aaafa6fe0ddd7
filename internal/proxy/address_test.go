package proxy

import (
	"net"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

// TestNotOwn: a node does not connect to itself, but to other servers on the same machine.
func TestNotOwn(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	for address, own := range map[string]bool{":" + port: true, "[::]:" + port: true, "127.0.0.1:" + port: true, "localhost:" + port: true,
		"127.0.0.2:" + port: false, "127.0.0.1:1": false, "unix:/run/x": false} {
		err := notOwn(&config.Config{Listen: []config.Listen{{Address: address}}})(nc)
		if (err != nil) != own {
			t.Errorf("%s: %v", address, err)
		}
	}
}

// TestLocalhostListener: a backend may use the same port at another address of the machine.
func TestLocalhostListener(t *testing.T) {
	for _, c := range []struct {
		from, to string
		want     bool
	}{
		{"127.0.0.1", "127.0.0.1", true},
		{"127.0.0.1", "127.0.0.2", false},
		{"192.0.2.1", "192.0.2.1", false},
	} {
		from := &net.TCPAddr{IP: net.ParseIP(c.from), Port: 50000}
		to := &net.TCPAddr{IP: net.ParseIP(c.to), Port: 143}
		if got := accepts("localhost:143", from, to); got != c.want {
			t.Errorf("from %s to %s: got %t", from, to, got)
		}
	}
}
