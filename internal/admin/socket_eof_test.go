package admin

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// TestServerStops: the user learns what to do if the server ends during a command.
func TestServerStops(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	ln, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go http.Serve(ln, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		panic(http.ErrAbortHandler)
	}))
	c, err := Dial(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.server.send(t.Context(), StoreFormat{To: 1}, nil); err == nil || !strings.Contains(err.Error(), "repeat the command") {
		t.Error(err)
	}
}

// A second server must not take the control socket of a running one, whose commands it would get.
func TestListenKeepsLiveSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	first, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	if second, err := Listen(path); err == nil {
		second.Close()
		t.Error("a second server has taken the socket")
	}

	first.(*net.UnixListener).SetUnlinkOnClose(false) // as after kill -9
	first.Close()
	next, err := Listen(path)
	if err != nil {
		t.Fatal("the socket of a killed server is not replaced:", err)
	}
	next.Close()
}
