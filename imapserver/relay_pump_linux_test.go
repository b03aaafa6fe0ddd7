package imapserver

import (
	"net"
	"testing"

	"github.com/starling-mail/starling/internal/network/nonblock"
)

// TestAfterWrite: a direction parks only if it has read all input, and the receiver has all output.
// Otherwise nothing would wake it.
func TestAfterWrite(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	receiver := nonblock.New(c)
	check := func(when string, read int, want next) {
		t.Helper()
		if got := afterWrite(read, receiver); got != want {
			t.Errorf("%s: got %d, want %d", when, got, want)
		}
	}
	check("after a small packet", 1, nextInput)
	check("after a full buffer", relayBuffer, nextStep)
	for !receiver.Backlogged() {
		if _, err := receiver.Write(make([]byte, relayBuffer)); err != nil {
			t.Fatal(err)
		}
	}
	check("after a small packet for a slow receiver", 1, nextStep)
}
