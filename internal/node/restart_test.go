package node

import (
	"net"
	"net/netip"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

func TestListensAt(t *testing.T) {
	tcp := func(address string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)) }
	unix := &net.UnixAddr{Name: "/run/lmtp", Net: "unix"}
	for _, c := range []struct {
		bound      net.Addr
		configured string
		want       bool
	}{
		{tcp("127.0.0.1:143"), "127.0.0.1:143", true},
		{tcp("127.0.0.1:143"), "localhost:143", true},
		{tcp("127.0.0.1:143"), "127.0.0.1:993", false},
		{tcp("127.0.0.1:143"), "127.0.0.1:0", false},
		{tcp("127.0.0.1:143"), "127.0.0.2:143", false},
		{tcp("127.0.0.1:143"), ":143", false},
		{tcp("127.0.0.1:143"), "unix:127.0.0.1:143", false},
		{tcp("[::]:143"), ":143", true},
		{tcp("[::]:143"), "0.0.0.0:143", true},
		{tcp("[::]:143"), "[::]:143", true},
		{tcp("0.0.0.0:143"), ":143", true},
		{tcp("[::]:143"), "127.0.0.1:143", false}, // would expose a local port
		{tcp("[fe80::1%eth0]:143"), "[fe80::1%eth0]:143", true},
		{tcp("[fe80::1%eth0]:143"), "[fe80::1%eth1]:143", false},
		{unix, "unix:/run/lmtp", true},
		{unix, "unix:/run/auth", false},
		{unix, ":143", false},
	} {
		got := listensAt(c.bound, config.Listen{Address: c.configured})
		if got != c.want {
			t.Errorf("bound to %v, configured as %s: %v", c.bound, c.configured, got)
		}
	}
}

func TestIsUnbound(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux lists its sockets")
	}
	path := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	whileOpen := isUnbound(path)
	ln.Close()
	if whileOpen || !isUnbound(path) {
		t.Errorf("unbound while it is open: %t; afterwards: %t", whileOpen, isUnbound(path))
	}
}
