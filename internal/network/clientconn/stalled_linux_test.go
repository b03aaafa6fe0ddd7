package clientconn

import (
	"io"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestStalled finds a client that does not read although no Write blocks, and clears it when it
// reads again.
func TestStalled(t *testing.T) {
	t.Parallel()
	client, server := loopback(t)
	if err := server.SetWriteBuffer(1 << 20); err != nil {
		t.Fatal(err)
	}
	if err := client.SetReadBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	c := accept(t, server, &Options{WriteTimeout: soon})
	send(t, c, "hello")
	receive(t, client, "hello")
	if c.Stalled() {
		t.Error("a client that has read everything is stalled")
	}
	const size = 256 << 10
	send(t, c, strings.Repeat("x", size))
	testwait.Until(t, "stalled", c.Stalled)
	if _, err := io.CopyN(io.Discard, client, size); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "all is delivered", func() bool { return !c.Stalled() && c.writes.Load() == c.delivered.Load() })
}
