package auth

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/frontend"
)

// rejectedCertificate is a TLS record with the fatal alert unknown_ca.
const rejectedCertificate = "\x15\x03\x03\x00\x02\x02\x30"

// oldHello is a record with a ClientHello of TLS 1.1: a random, no session, one cipher and no compression.
const oldHello = "\x16\x03\x01\x00\x2d\x01\x00\x00\x29\x03\x02" + "0123456789abcdef0123456789abcdef" + "\x00\x00\x02\xc0\x13\x01\x00"

// A handshakeClient only does the TLS handshake.
type handshakeClient struct {
	*frontend.Conn
	frontend *frontend.Frontend
}

func (c *handshakeClient) Remote() netip.Addr    { return frontend.AddressOf(c) }
func (c *handshakeClient) Leave(frontend.Reason) {}

func (c *handshakeClient) Serve() {
	defer c.Close()
	defer c.frontend.Exit(c)
	c.frontend.StartTLS(context.Background(), "pop3", c, c.Conn, new(tls.Config), 0)
}

// failedHandshake returns the log line for a client that sends input instead of a handshake.
func failedHandshake(t *testing.T, format, input string) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	d := frontend.New(nil, frontend.Options{Public: true, Limits: frontend.Limits{Connections: 1}, Log: nodeLogger(format, &log)})
	go d.Serve(t.Context(), ln, frontend.Listener{Open: func(c *frontend.Conn) frontend.Client { return &handshakeClient{c, d} }})
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, input)
	io.Copy(io.Discard, c)
	d.Shutdown(context.Background())
	return log.String()
}

// TestFail2banFilterMatchesHandshakes: neither a faulty certificate nor an old mail program may ban users.
func TestFail2banFilterMatchesHandshakes(t *testing.T) {
	for _, format := range []string{"json", "console"} {
		for input, want := range map[string]string{"GET / HTTP/1.0\r\n": "127.0.0.1", rejectedCertificate: "", oldHello: ""} {
			line := strings.TrimSpace(failedHandshake(t, format, input))
			if got := matchHost(t, line); got != want || line == "" {
				t.Errorf("%s: host %q in %q", format, got, line)
			}
		}
	}
}
